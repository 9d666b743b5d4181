"""Determines which Java properties a ZooKeeper server receives from zookeeper-env.sh and java.env.

The scripts are never executed, but their variable assignments are evaluated. Searching the text for flags would not
be enough: a flag has no effect if it is commented out, overwritten later, or in a variable that never reaches the
server.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field

SERVER_VARIABLES = ("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "SERVER_JVMFLAGS", "JVMFLAGS")
"""The variables that hold JVM flags, in the order in which the JVM receives them. The last value of a property wins."""

_UNKNOWN = "\0"
"""A placeholder for text that cannot be determined without running the script."""

VALUE_CHARACTERS_MAX = 1 << 20
"""The length above which a shell variable's value is treated as unknown.

A limit is needed because each line of a script can double the length of a value, as in `A=$A$A`.
"""

_DOUBLE_QUOTED = r'"(?:\\.|\$\([^)]*\)|[^"\\])*+"'
_EXPANSION = r"\$\{[^}]*\}|\$\([^)]*\)|`[^`]*`|\$\w+"
_PART = re.compile(rf"{_DOUBLE_QUOTED}|'[^']*'|\\.|{_EXPANSION}", re.DOTALL)
_QUOTED_PART = re.compile(rf'\\[\n"\\$`]|{_EXPANSION}')
_TOKEN = re.compile(
    rf"\\\n|#[^\n]*|(?P<end>&&|\|\||[\n;])|(?P<word>(?:{_PART.pattern}|[^\s;&|])+)", re.DOTALL
)
_VARIABLE = re.compile(r"\$(\w+)|\$\{(\w+)(?::?-.*)?\}", re.DOTALL)
_ASSIGNMENT = re.compile(r"(\w+)(\+?)=(.*)", re.DOTALL)
_FLAG = re.compile(r"(?<![\w:])-D([\w.-]+)(?:=(\S*))?")

_NESTING = dict.fromkeys(("if", "case", "for", "while", "until", "{"), 1)
_NESTING |= dict.fromkeys(("fi", "esac", "done", "}"), -1)


@dataclass(slots=True)
class Environment:
    """The shell state after evaluating one or more scripts."""

    variables: dict[str, str]
    mentioned: set[str] = field(default_factory=set)
    """Java properties that appear in the scripts outside comments, whether or not they reach the server."""
    unread: list[str] = field(default_factory=list)
    """Files that the scripts include with `source` or `.`, which are not evaluated."""
    _conditional: set[tuple[str, str]] = field(default_factory=set)
    """The JVM flags that are set only conditionally, as (variable, property) pairs.

    Such a flag depends on a shell condition or on the inherited environment.
    """

    def read(self, script: str) -> None:
        """Apply the assignments of a script."""
        for words, is_conditional in _split_commands(script):
            self.mentioned.update(_find_flags(" ".join(words)))
            if words[0] in {".", "source"}:
                self.unread += words[1:2]
            elif words[0] == "unset":
                for name in words[1:]:
                    self._assign(name, "", is_conditional=is_conditional)
            # Accept bare JVM flags, such as those pasted from a service file.
            elif words[0].startswith("-D"):
                self._evaluate(f"JVMFLAGS+= {' '.join(words)}", is_conditional=is_conditional)
            else:
                for word in words:
                    self._evaluate(word, is_conditional=is_conditional)

    def properties(self) -> dict[str, str | None]:
        """Return the server's properties. A value is None if it cannot be determined without running the scripts."""
        found: dict[str, str | None] = {}
        for variable in SERVER_VARIABLES:
            for name, value in _find_flags(self.variables.get(variable, "")).items():
                found[name] = None if _UNKNOWN in value else value
            found |= {name: None for at, name in sorted(self._conditional) if at == variable}
        return found

    def _evaluate(self, word: str, *, is_conditional: bool) -> None:
        assignment = _ASSIGNMENT.fullmatch(word)
        if assignment is None:
            return
        name, appends, text = assignment.groups()
        text = f"${{{name}}}{text}" if appends and name in self.variables else text
        used = set(re.findall(r"\$\{?(\w+)", text))
        inherited = {flag for variable, flag in self._conditional if variable in used}
        # An expansion such as ${OPTIONS:--Dname=value} can contain JVM flags. Treat those flags as conditional,
        # because the shell may or may not use them.
        for expansion in re.findall(_EXPANSION, text):
            inherited.update(_find_flags(expansion))
        self._assign(name, _PART.sub(self._expand, text), is_conditional=is_conditional)
        self._conditional |= {(name, flag) for flag in inherited}

    def _assign(self, name: str, value: str, *, is_conditional: bool) -> None:
        value = value if len(value) <= VALUE_CHARACTERS_MAX else _UNKNOWN
        before = self.variables.get(name, "")
        if is_conditional:
            changed = _find_flags(before).items() ^ _find_flags(value).items()
            self._conditional |= {(name, flag) for flag, _ in changed}
            # This assignment is inside a shell conditional, so it may not run. JVM flags were marked as conditional
            # above. Any other new value is treated as unknown.
            if value != before and not _find_flags(value):
                value = _UNKNOWN
        else:
            self._conditional = {pair for pair in self._conditional if pair[0] != name}
        self.variables[name] = value

    def _expand(self, part: re.Match[str]) -> str:
        text = part[0]
        if text[0] == '"':
            return _QUOTED_PART.sub(self._expand, text[1:-1])
        if text[0] == "'":
            return text[1:-1]
        if text[0] == "\\":
            return text[1].replace("\n", "")
        variable = _VARIABLE.fullmatch(text)
        return self.variables.get(variable[1] or variable[2], _UNKNOWN) if variable else _UNKNOWN


def _split_commands(script: str) -> Iterator[tuple[list[str], bool]]:
    """Split a script into commands. Yield each command's words, and whether the command is conditional."""
    words: list[str] = []
    depth, is_chained = 0, False
    for token in _TOKEN.finditer(f"{script}\n"):
        word = token["word"]
        if word in _NESTING and (not words or word == "{"):
            depth += _NESTING[word]
        elif word and (words or word not in {"then", "else", "elif", "do"}):
            words.append(word)
        elif token["end"] and words:
            yield words, depth > 0 or is_chained
            words, is_chained = [], token["end"] in {"&&", "||"}


def _find_flags(text: str) -> dict[str, str]:
    return {match[1]: match[2] or "" for match in _FLAG.finditer(text)}
