"""Mapping of Kerberos principals to ACL identities, compatible with ZooKeeper's settings.

Rules use the `auth_to_local` syntax of Hadoop and ZooKeeper. The first matching rule yields the
short name:

    RULE:[2:$1@$0](.*@OTHER)s/@.*//     for name/host@REALM: a template, a condition and a substitution
    DEFAULT                             the name, if the principal is in this node's realm
"""

import re
from dataclasses import dataclass

_PRINCIPAL = re.compile(r"([^/@]+)(?:/([^/@]+))?@([^/@]+)")
_RULE = re.compile(
    r"\s*(?:DEFAULT|RULE:\[([12]):([^\]]*)\](?:\(([^)]*)\))?(?:s/([^/]*)/([^/]*)/(g)?)?)(?!/)\s*"
)
_PARAMETER = re.compile(r"\$(\d)")


@dataclass(frozen=True, slots=True)
class Rule:
    """One `auth_to_local` rule. The rule DEFAULT is represented by `components` = 0."""

    components: int = 0
    """Number of components in matching principals: 2 with a host, otherwise 1."""
    template: str = ""
    condition: re.Pattern[str] | None = None
    pattern: re.Pattern[str] | None = None
    replacement: str = ""
    replaces_all: bool = False

    def short_name(self, realm: str, names: tuple[str, ...], own_realm: str) -> str | None:
        """Return the short name, or None if the rule does not match."""
        if not self.components:
            return names[0] if realm == own_realm else None
        if len(names) != self.components:
            return None
        text = _PARAMETER.sub(lambda found: (realm, *names)[int(found[1])], self.template)
        if self.condition and not self.condition.fullmatch(text):
            return None
        if self.pattern is None:
            return text
        return self.pattern.sub(self.replacement, text, count=0 if self.replaces_all else 1)


def parse_rules(text: str) -> tuple[Rule, ...]:
    """Parse a list of rules, or raise ValueError for the first invalid one."""
    rules, at = [], 0
    while at < len(text):
        found = _RULE.match(text, at)
        if not found:
            raise ValueError(
                f"invalid rule {text[at:]!r}: expected DEFAULT or a rule such as RULE:[2:$1]s/hbase/hb/"
            )
        at = found.end()
        components, template, condition, pattern, replacement, replaces_all = found.groups("")
        try:
            rule = Rule(
                int(components or 0),
                template,
                re.compile(condition) if condition else None,
                re.compile(pattern) if pattern else None,
                _PARAMETER.sub(r"\\g<\1>", replacement.replace("\\", r"\\")),
                bool(replaces_all),
            )
        except re.error as error:
            raise ValueError(f"rule {found[0].strip()!r} has an invalid regex: {error}") from error
        highest = max(map(int, _PARAMETER.findall(template)), default=0)
        groups = max(map(int, _PARAMETER.findall(replacement)), default=0)
        if highest > rule.components or groups > (rule.pattern.groups if rule.pattern else 0):
            raise ValueError(
                f"{found[0].strip()!r} refers to a principal component or regex group that does not exist"
            )
        rules.append(rule)
    return tuple(rules)


@dataclass(frozen=True, slots=True)
class NameRules:
    """The settings that map a principal to an ACL identity."""

    remove_host: bool = False
    remove_realm: bool = False
    rules: tuple[Rule, ...] = (Rule(),)

    def id_of(self, principal: str, own_realm: str) -> str:
        """Return the ACL identity of a principal such as `hbase/host@REALM`.

        A principal that matches no rule keeps its full name, so users of other realms cannot
        impersonate local ones.
        """
        found = _PRINCIPAL.fullmatch(principal)
        if not found:
            return principal
        name, host, realm = found.groups()
        names = (name, host) if host else (name,)
        results = (rule.short_name(realm, names, own_realm) for rule in self.rules)
        short = next((result for result in results if result is not None), "")
        if not short or "/" in short or "@" in short:
            return principal
        if host and not self.remove_host:
            short += f"/{host}"
        return short if self.remove_realm else f"{short}@{realm}"
