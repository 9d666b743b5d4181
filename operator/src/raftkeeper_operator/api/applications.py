"""Spec fields for the applications that may use a cluster, and the znodes to which each is confined."""

import ipaddress
import re
from typing import Annotated, ClassVar, Final

from pydantic import AfterValidator, Field

from raftkeeper_operator.api.model import ApiModel, Rule, map_list, set_list
from raftkeeper_operator.api.scalars import StringMap

APPLICATIONS_MAX: Final = 100
ANYONE: Final = "world:anyone"
ANONYMOUS_SCHEMES: Final = ("world:", "ip:")
IDENTITY: Final = (
    rf"^({ANYONE}|ip:([0-9.]+|[0-9A-Fa-f:]+)(/[0-9]{{1,3}})?|digest:[!-9;-~]+:[A-Za-z0-9+/]{{27}}="
    r"|(sasl:|x509:[A-Za-z0-9][A-Za-z0-9.]*=)\S(.*\S)?)$"
)
"""The identities that the members accept. One other line makes them ignore the whole file, and every later removal."""
ISSUED_SUFFIX: Final = "@raftkeeper"
CLICKHOUSE_HOME, HBASE_HOME = DEFAULT_HOMES = "/clickhouse", "/hbase"
"""Where the programs that the Secret configures keep their znodes by default."""


def issued_user_id(application: str) -> str:
    """Return the UID that is the subject of an application's certificate. A CN could not hold the longest name."""
    return application + ISSUED_SUFFIX


def is_issued(identity: str) -> bool:
    """Return whether an identity has the reserved form, which members give only to a certificate that a line pins."""
    return re.fullmatch(f"x509:UID=[^,]*{ISSUED_SUFFIX}", identity) is not None


def is_anonymous(identity: str) -> bool:
    """Return whether a client can have an identity without any credential."""
    return identity.startswith(ANONYMOUS_SCHEMES)


def _check_identity(identity: str) -> str:
    """Check what neither the pattern nor a rule can."""
    if not identity.isprintable():
        raise ValueError("must not contain control characters, or other whitespace than spaces")
    if identity.startswith("ip:"):
        ipaddress.ip_network(identity.removeprefix("ip:"), strict=False)
    return identity


Identity = Annotated[str, Field(max_length=512, pattern=IDENTITY), AfterValidator(_check_identity)]
Znode = Annotated[str, Field(max_length=128, pattern=r"^/[-A-Za-z0-9._:@+=~]*$")]


def _home_of(entry: str, default: str) -> str:
    """Return `Application.home_for` as a CEL expression."""
    znodes = f"{entry}.znodes"
    may_use = f"'/' in {znodes} || '{default}' in {znodes}"
    implied = f"size({znodes}) == 0 ? '/' + {entry}.name : ({may_use} ? '{default}' : {znodes}[0])"
    return f"(has({entry}.home) ? {entry}.home : ({implied}))"


_KEEPS_HOMES: Final = " && ".join(
    f"{_home_of('self', default)} == {_home_of('oldSelf', default)}" for default in DEFAULT_HOMES
)
_RESERVED: Final = "['/zookeeper', '/keeper', '/.', '/..']"


class Application(ApiModel):
    """An application, and the znodes that it may use."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            f"self.znodes.all(z, !(z in {_RESERVED})) && "
            "(size(self.znodes) > 0 || !(self.name in ['zookeeper', 'keeper']))",
            "/zookeeper, /keeper, /. and /.. are reserved; name other znodes",
            ".znodes",
        ),
        Rule(
            "!has(self.identity) || self.identity.startsWith('ip:') || "
            "!self.identity.matches(' #|:.*:[cdrwa]+$')",
            "must end with the ID, without permissions or a comment",
            ".identity",
        ),
        Rule(
            f"!has(self.identity) || !self.identity.matches('(?i)^x509:(uid.*{ISSUED_SUFFIX}\"?$|.* sha256=)')",
            f"the subject UID=NAME{ISSUED_SUFFIX}, and sha256=, are reserved for the certificates that the "
            "operator issues; omit the identity to get one",
            ".identity",
        ),
        Rule(
            f"!has(self.home) || self.home != '/' && !(self.home in {_RESERVED}) && "
            "(size(self.znodes) == 0 ? self.home == '/' + self.name : "
            "'/' in self.znodes || self.home in self.znodes)",
            "must be a top-level znode that the application may use; add it to znodes",
            ".home",
        ),
        Rule(
            f"has(self.home) || ({_KEEPS_HOMES})",
            "this change would move the application's HBase or ClickHouse to another znode; set home "
            "to the znode that it uses now, or to the one that it should move to",
            ".home",
        ),
    )

    name: Annotated[str, Field(max_length=63, pattern=r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")]
    """Name of the application. Its Secret is `<cluster>-app-<name>`."""
    znodes: Annotated[tuple[Znode, ...], set_list(max_length=16)] = ()
    """Top-level znodes whose subtrees it may use, or `/` for the whole tree. Defaults to `/<name>`.

    Several applications may share a znode.
    """
    home: Znode | None = None
    """The one of `znodes` in which the Secret's files make HBase and ClickHouse keep their own state.

    Without it, each uses its default, `/hbase` or `/clickhouse`, if `znodes` allows that, and otherwise the first of
    `znodes`. An edit that would change either is refused unless it sets this field.
    """
    identity: Identity | None = None
    """A login that the application already has, written as in an ACL. By default, it gets a client certificate.

    One of `sasl:USER`, `x509:SUBJECT`, `digest:USER:HASH`, `ip:ADDRESS[/BITS]` or `world:anyone`. The last two admit
    clients without a credential.
    """
    secret_annotations: StringMap = {}
    """Annotations for the application's Secret, such as those that let a tool mirror it to other namespaces."""

    @property
    def subtrees(self) -> tuple[str, ...]:
        """The znodes, with the default applied."""
        return self.znodes or (f"/{self.name}",)

    def home_for(self, default: str) -> str:
        """Return the znode in which a program keeps its state, given the one that it uses by default."""
        may_use_default = not {"/", default}.isdisjoint(self.subtrees)
        return self.home or (default if may_use_default else self.subtrees[0])


Applications = Annotated[tuple[Application, ...], map_list("name", max_length=APPLICATIONS_MAX)]


def _has_identity(prefix: str) -> str:
    return f"self.applications.exists(a, has(a.identity) && a.identity.startsWith('{prefix}'))"


_ISSUES: Final = "self.applications.exists(a, !has(a.identity))"
_IS_OPEN: Final = " || ".join(map(_has_identity, ANONYMOUS_SCHEMES))

APPLICATION_RULES: Final = (
    Rule(
        "size(self.applications) == 0 || !has(self.multiSite)",
        "cannot be set with multiSite, because each site would enforce a list of its own",
        ".applications",
    ),
    Rule(
        f"!{_ISSUES} || self.tls.client.mode != 'Disabled'",
        "an application without an identity gets a client certificate, which requires "
        "tls.client.mode Permissive or Required",
        ".applications",
    ),
    Rule(
        f"!{_ISSUES} || !(self.auth.requireSasl || 'auth.required_schemes' in self.keeper.extra)",
        "an application without an identity gets a client certificate, which auth.requireSasl and "
        "auth.required_schemes would reject; remove those, because the list requires a login itself",
        ".applications",
    ),
    Rule(
        f"!{_ISSUES} || self.tls.client.clientAuth != 'Need' || !({_IS_OPEN})",
        "with tls.client.clientAuth Need, a world or ip identity would admit the certificates of "
        "removed applications; list each client by its x509 identity instead",
        ".applications",
    ),
    Rule(
        f"!{_has_identity('sasl:')} || has(self.auth.sasl.digest) || has(self.auth.sasl.kerberos)",
        "a sasl identity requires auth.sasl.digest or auth.sasl.kerberos",
        ".applications",
    ),
    Rule(
        f"!{_has_identity('digest:')} || !('auth.digest_algorithm' in self.keeper.extra)",
        "a digest identity requires the default auth.digest_algorithm",
        ".applications",
    ),
    Rule(
        f"!{_has_identity('x509:')} || self.tls.client.clientAuth != 'None'",
        "an x509 identity requires tls.client.clientAuth Want or Need, with the CA that signed it; "
        "omit the identity to get a certificate from the operator",
        ".applications",
    ),
)
"""The rules of the spec that relate `applications` to its other fields."""
