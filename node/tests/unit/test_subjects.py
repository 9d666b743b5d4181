"""Tests that a written subject is normalized as by Java."""

import pytest

from raftkeeper.protocol.subjects import normalize_subject

AS_IN_JAVA = [
    ("CN=orders, OU=data", "CN=orders,OU=data"),
    ("CN = orders,OU = Big Data", "CN=orders,OU=Big Data"),
    ("cn=orders ; ou=data", "CN=orders,OU=data"),
    ('CN=a, O="Example, Inc."', r"CN=a,O=Example\, Inc."),
    ("CN=a + OU=b, O=c", "CN=a+OU=b,O=c"),
    ("CN=a=b#c", r"CN=a\=b\#c"),
    (r"CN=Zo\C3\AB", "CN=Zoë"),
    ("EMAILADDRESS=a@b.c, CN=mail", "1.2.840.113549.1.9.1=#16056140622e63,CN=mail"),
    ("SERIALNUMBER=12, OID.2.5.4.3=a", "2.5.4.5=#13023132,CN=a"),
    ("2.5.4.12=#0C024472, CN=, O=日本", "2.5.4.12=#0c024472,CN=,O=日本"),
    (r"CN=x\<y\>\;\#\=z, O=A\, B \+ \"C\\", r"CN=x\<y\>\;\#\=z,O=A\, B \+ \"C\\"),
]
"""Subjects, each with the result of `new X500Principal(subject).getName()`."""


@pytest.mark.parametrize(("written", "expected"), AS_IN_JAVA)
def test_subject_is_normalized_once_and_for_all(written: str, expected: str) -> None:
    assert normalize_subject(written) == expected
    assert normalize_subject(expected) == expected


@pytest.mark.parametrize("text", ["CN=a,", "CN=a,b", 'CN="a', "X=a", r"CN=\ff", "CN=a\\", "orders"])
def test_other_text_is_left_as_it_is(text: str) -> None:
    assert normalize_subject(text) == text


def test_quoted_spaces_are_kept_because_the_certificate_has_them() -> None:
    assert normalize_subject('CN=" lead and trail "') == r"CN=\ lead and trail\ "
