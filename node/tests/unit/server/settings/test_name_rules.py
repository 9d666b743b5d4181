"""Tests of the rules that map Kerberos principals to ACL IDs."""

import pytest

from raftkeeper.server.settings.name_rules import NameRules, parse_rules


@pytest.mark.parametrize(
    ("principal", "ids"),
    [
        ("hbase/worker@HERE", ["hbase/worker@HERE", "hbase@HERE", "hbase/worker", "hbase"]),
        ("alice@HERE", ["alice@HERE", "alice@HERE", "alice", "alice"]),
        ("alice@ELSEWHERE", ["alice@ELSEWHERE"] * 4),
        ("a/b/c@HERE", ["a/b/c@HERE"] * 4),
    ],
)
def test_principals_are_shortened_only_in_the_default_realm(principal: str, ids: list[str]) -> None:
    rules = [NameRules(), NameRules(True), NameRules(False, True), NameRules(True, True)]
    assert [rule.id_of(principal, "HERE") for rule in rules] == ids


@pytest.mark.parametrize(
    ("rules", "names"),
    [
        ("DEFAULT", "alice - hbase -"),
        ("RULE:[1:$1@$0](.*@OTHER)s/@.*// DEFAULT", "alice alice hbase -"),
        ("RULE:[2:$1;$2](^hbase;.*$)s/^(.*);.*$/$1/ DEFAULT", "alice - hbase hbase"),
        ("RULE:[2:$1](h.*)s/b/x/g", "- - hxase hxase"),
        ("RULE:[1:$1@$0]", "- - - -"),
        ("RULE:[2:$2]\nRULE:[1:$1]", "alice alice w w"),
        ("RULE:[1:$1](al) RULE:[1:x$1]", "xalice xalice - -"),
        ("DEFAULTRULE:[1:$1]", "alice alice hbase -"),
        ("RULE:[2:$1]s/(.)b/$1$1/g", "- - hhase hhase"),
    ],
)
def test_name_rules_map_principals_as_zookeeper_does(rules: str, names: str) -> None:
    """The expected names come from ZooKeeper 3.9.4.

    In the table, `-` marks a principal that ZooKeeper rejects and that RaftKeeper leaves unchanged.
    """
    found = NameRules(True, True, parse_rules(rules))
    principals = ("alice@HERE", "alice@OTHER", "hbase/w@HERE", "hbase/w@OTHER")
    ids = [found.id_of(principal, "HERE") for principal in principals]
    assert ids == [
        principal if name == "-" else name
        for principal, name in zip(principals, names.split(), strict=True)
    ]


@pytest.mark.parametrize(
    "rules",
    ["nonsense", "RULE:[1:$1$3]", "RULE:[1:$1]s/a//g/L", "RULE:[1:$1]((]", "RULE:[1:$1]s/a/$1/"],
)
def test_invalid_rule_is_rejected(rules: str) -> None:
    """RaftKeeper rejects invalid rules at startup, whereas ZooKeeper fails only when it applies them."""
    with pytest.raises(ValueError, match=r".+"):
        parse_rules(rules)
