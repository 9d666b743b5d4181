"""Tests for the Java properties that ZooKeeper's environment scripts set."""

import subprocess

import pytest

from raftkeeper.migration.config.zookeeper_environment import Environment


def properties(script: str) -> dict[str, str | None]:
    environment = Environment({})
    environment.read(script)
    return environment.properties()


@pytest.mark.parametrize(
    "script",
    [
        "JVMFLAGS='-XX:-DisableExplicitGC -Da=1' # -Db=2",
        "JVMFLAGS=-Da=1\nJVMFLAGS=-Db=2",
        "JVMFLAGS=-Da=1; SERVER_JVMFLAGS='-Da=2 -Db'",
        "OLD_FLAGS=-Da=1\nexport CLIENT_JVMFLAGS=-Db=1 JVMFLAGS=-Dc=x#y=",
        'export JVMFLAGS="${JVMFLAGS:-} -Da=1"\nJVMFLAGS+=" -Db=2"\nJVMFLAGS="$JVMFLAGS -Da=3"',
        'MODE=yes\nSECURITY="-Da=$MODE \\\n  -Db=${MODE}s\n-Dc=\\$1"\nJVMFLAGS=$SECURITY',
        "JVMFLAGS=\"-Da='yes'\"' -Db=RULE:[1:$1]'",
        "JVMFLAGS=-Da=1\nunset JVMFLAGS\n# it's off\nSERVER_JVMFLAGS=-Db=1",
        'JVMFLAGS=-Da=1\nif true; then\n JVMFLAGS="$JVMFLAGS -Xmx1g"\nfi\nJVMFLAGS+=" -Db=1"',
        "true && JVMFLAGS=-Da=1\nJVMFLAGS=-Db=1",
    ],
)
def test_jvm_properties_are_expanded_as_in_bash(script: str) -> None:
    """Compare the parsed properties with the result of running the same script in Bash."""
    command = f"{script}\nprintf '%s\\n' $SERVER_JVMFLAGS $JVMFLAGS"
    flags = subprocess.check_output(["bash", "-fc", command], env={}, text=True, timeout=60).split()
    expected = dict(flag[2:].partition("=")[::2] for flag in flags if flag.startswith("-D"))
    assert properties(script) == expected


@pytest.mark.parametrize(
    "script",
    [
        "JVMFLAGS=-Da=$UNSET",
        'JVMFLAGS="-Da=$(cat "/a file")"',
        "JVMFLAGS=${OPTIONS:--Da=1}",
        "if test -f x; then JVMFLAGS=-Da=1; fi",
        "JVMFLAGS=-Da=1\ntest -f x || unset JVMFLAGS",
        "MODE=no\ncase $X in\n on) MODE=yes;;\nesac\nJVMFLAGS=-Da=$MODE",
        "debug() {\n MORE=-Da=1\n}\nJVMFLAGS=$MORE",
        "A=x\n" + "A=$A$A\n" * 64 + "JVMFLAGS=-Da=$A",
    ],
)
def test_environment_dependent_property_is_reported_as_unknown(
    script: str,
) -> None:
    """The translator never runs the scripts, so it cannot know such a value and must not guess."""
    assert properties(script) == {"a": None}


def test_jvm_flags_pasted_on_their_own_line_are_accepted() -> None:
    """Administrators often copy Java flags from a service file into java.env."""
    assert properties("JVMFLAGS=-Da=1\n-Db=2 -Dc=3") == {"a": "1", "b": "2", "c": "3"}
