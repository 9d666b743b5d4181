"""Which ids principals get."""

import pytest

from raftkeeper.server.sasl.name_rules import NameRules, parse_rules


@pytest.mark.parametrize(
    ("principal", "ids"),
    [
        ("hbase/worker@HERE", ["hbase/worker@HERE", "hbase@HERE", "hbase/worker", "hbase"]),
        ("alice@HERE", ["alice@HERE", "alice@HERE", "alice", "alice"]),
        ("alice@ELSEWHERE", ["alice@ELSEWHERE"] * 4),
        ("a/b/c@HERE", ["a/b/c@HERE"] * 4),
    ],
)
def test_names_are_shortened_in_their_own_realm_only(principal: str, ids: list[str]) -> None:
    """Nobody elsewhere can be taken for somebody here."""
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
def test_rules_give_the_names_that_zookeeper_gives(rules: str, names: str) -> None:
    """Recorded from KerberosName of ZooKeeper 3.9.4; where that refuses, the whole principal stays."""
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
def test_what_is_no_rule_is_refused(rules: str) -> None:
    """ZooKeeper starts with such rules, and then refuses names."""
    with pytest.raises(ValueError, match=r".+"):
        parse_rules(rules)
