"""The XML configurations of ClickHouse Keeper and of RaftKeeper 2.x (C++) as names and values.

Both servers read them by the same rules. As they do, this merges the files of conf.d and <name>.d beside the file, with
the attributes `replace` and `remove`, and follows `incl`, `from_env` and <include>. What it cannot follow is said:
znodes, YAML, encrypted values.
Entities and document types are refused: no server needs them, and they can make a small file huge.
"""

import copy
import re
from collections.abc import Mapping
from pathlib import Path
from xml.etree.ElementTree import Element, ParseError, XMLParser
from xml.parsers import expat

from raftkeeper.server.settings.section import MIB
from raftkeeper.server.settings.sources import ConfigError

FILE_BYTES_MAX = 4 * MIB
"""Far longer than any configuration; a wrong file is not read into memory."""

INCLUDES_MAX = 100
"""Included parts may include others, also themselves. Keepers have a few."""

SUBSTITUTIONS = ("incl", "from_zk", "from_env")
MERGE_ATTRIBUTES = {"replace", "remove", "optional", "merge", *SUBSTITUTIONS}
SECURITY_NAME = re.compile(
    r"superdigest|four_letter_word_\w+|openSSL|verificationMode|caConfig|client_password\w*"
    r"|(\w+_)?(secure|acl)(_\w+)?"
)
"""Elements whose default must not silently replace a value that cannot be read or translated."""
INCLUDE_DEFAULT = Path("/etc/metrika.xml")


def parse_xml(text: str | bytes, name: str) -> Element:
    """The root. ConfigError with the place of a mistake."""
    guard = expat.ParserCreate()
    guard.StartDoctypeDeclHandler = _refuse_doctype
    parser = XMLParser()  # noqa: S314  the guard has refused what makes XML dangerous
    try:
        guard.Parse(text, True)
        parser.feed(text)
        return parser.close()
    except (ParseError, expat.ExpatError, ValueError) as error:
        raise ConfigError([f"{name}: this is not XML that can be read: {error}"]) from error


def read_keeper_xml(
    file: Path, environment: Mapping[str, str], not_followed: list[str]
) -> tuple[str, dict[str, str]]:
    """The root's name, and every value by its path: `keeper_server.tcp_port`, `listen_host[1]` for the second one."""
    root = parse_xml(_read(file), str(file))
    for folder in sorted({file.with_suffix(".d"), file.with_name("conf.d")}):
        for part in sorted(folder.glob("*")):
            if part.suffix in {".xml", ".conf"}:
                _merge(root, parse_xml(_read(part), str(part)))
            elif part.suffix in {".yaml", ".yml"}:
                not_followed.append(_check_yaml(part))
    values: dict[str, str] = {}
    try:
        _Includes(file, root, environment, not_followed).follow(root)
        _flatten(root, "", values)
    except RecursionError:
        raise ConfigError([f"{file}: its elements are nested too deeply"]) from None
    return root.tag, values


def _check_yaml(file: Path) -> str:
    """Return a note that the file is not read. Raise ConfigError if it has a security setting of the keeper."""
    problem = f"{file}: YAML is not read; write it as XML and run this again"
    keys = re.findall(r"(\w+)[\"']?\s*:", re.sub("#.*", "", _read(file).decode(errors="replace")))
    found = next(filter(SECURITY_NAME.fullmatch, keys), None)
    if found and {"keeper_server", "openSSL"}.intersection(keys):
        raise ConfigError([f"cannot translate the security setting {found} in {problem}"])
    return problem


def _refuse_doctype(*_: object) -> None:
    raise ValueError("it has a document type (<!DOCTYPE …>), which is refused; delete it")


def _read(file: Path) -> bytes:
    try:
        with file.open("rb") as opened:
            data = opened.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise ConfigError([f"{file}: cannot be read: {error.strerror}"]) from error
    if len(data) > FILE_BYTES_MAX:
        raise ConfigError([f"{file}: is longer than {FILE_BYTES_MAX} bytes"])
    return data


def _identity(element: Element) -> tuple[str, tuple[tuple[str, str], ...]]:
    """Two elements are the same one when their names and own attributes are."""
    own = sorted((key, value) for key, value in element.items() if key not in MERGE_ATTRIBUTES)
    return element.tag, tuple(own)


def _merge(into: Element, part: Element) -> None:
    """Each element of a part meets at most one of the same identity."""
    free = list(into)
    for element in part:
        same = next((other for other in free if _identity(other) == _identity(element)), None)
        if same is not None:
            free.remove(same)
        if "remove" in element.attrib:
            if same is not None:
                into.remove(same)
        elif same is None:
            into.append(element)
        elif "replace" in element.attrib:
            into[list(into).index(same)] = element
        else:
            same.attrib.update(element.attrib)
            same.text = element.text
            _merge(same, element)


def _flatten(element: Element, path: str, values: dict[str, str]) -> None:
    counts: dict[str, int] = {}
    for child in element:
        number = counts.get(child.tag, 0)
        counts[child.tag] = number + 1
        name = f"{path}{child.tag}" + (f"[{number}]" if number else "")
        if len(child):
            _flatten(child, f"{name}.", values)
        elif child.text and child.text.strip():  # an empty element is the same as none
            values[name] = child.text.strip()
        elif child.tag.startswith("four_letter_word"):  # except for a list that allows nothing
            values[name] = ""


class _Includes:
    """Puts in place of each substitution what it stands for."""

    def __init__(
        self, file: Path, root: Element, environment: Mapping[str, str], not_followed: list[str]
    ) -> None:
        self._environment = environment
        self._not_followed = not_followed
        self._left = INCLUDES_MAX
        self._library: Element | None = None
        source = root.find("include_from")
        if source is not None:
            self.follow(source)
        named = (source.text or "").strip() if source is not None else ""
        library = file.parent / named if named else INCLUDE_DEFAULT
        if library.is_file():
            self._library = parse_xml(_read(library), str(library))
        elif named:
            not_followed.append(f"include_from: {library} is not there")

    def follow(self, element: Element) -> None:
        """The element's own substitution, then those of its children."""
        kind = next((kind for kind in SUBSTITUTIONS if kind in element.attrib), None)
        if kind:
            found = self._find(kind, element.attrib.pop(kind), element.tag)
            if found is not None:
                if "replace" in element.attrib:
                    element[:] = []
                    element.text = ""
                element.text = (element.text or "") + (found.text or "")
                element.extend(copy.deepcopy(list(found)))
                self.follow(element)
                return
        if "encrypted_by" in element.attrib:
            self._note_unread(element.tag, f"{element.tag}: its value is encrypted, and not read")
            element.text = ""
        for child in list(element):
            self.follow(child)
            if child.tag == "include":  # its content stands where it stood
                place = list(element).index(child)
                element[place : place + 1] = list(child)

    def _note_unread(self, tag: str, problem: str) -> None:
        if SECURITY_NAME.fullmatch(tag):
            raise ConfigError([f"cannot translate the security setting {problem}"])
        self._not_followed.append(problem)

    def _find(self, kind: str, name: str, tag: str) -> Element | None:
        self._left -= 1
        if self._left < 0:
            raise ConfigError([f"more than {INCLUDES_MAX} parts include each other, at <{tag}>"])
        found = None
        if kind == "incl" and self._library is not None:
            found = self._library.find(name)
        elif kind == "from_env" and name in self._environment:
            found = parse_xml(f"<value>{self._environment[name]}</value>", f"variable {name}")
        if found is None:
            why = {
                "incl": "is not in the file that include_from names",
                "from_env": "is no variable here; set it as the server has it",
                "from_zk": "is a znode, and not read; write its content into the file",
            }
            self._note_unread(tag, f'<{tag} {kind}="{name}">: {name} {why[kind]}')
        return found
