"""Tests that the model detects every bug in mutations.toml."""

import pytest
from tests.model.mutants import Mutation, first_violation, load_decide, play_seed, read_mutations

from raftkeeper_operator.decide.rules import decide

pytestmark = pytest.mark.slow

MUTATIONS = read_mutations()


@pytest.mark.parametrize("mutation", MUTATIONS, ids=[mutation.name for mutation in MUTATIONS])
def test_injected_bug_is_detected_by_the_model(mutation: Mutation) -> None:
    """The recorded seed must fail with the bug injected and pass without it."""
    with_bug = load_decide(mutation)
    assert first_violation(with_bug, mutation.seed, mutation).startswith(mutation.error)
    assert mutation.error
    play_seed(decide, mutation.seed, mutation)


def test_loading_a_mutation_leaves_the_real_modules_unchanged() -> None:
    load_decide(MUTATIONS[0])
    from raftkeeper_operator.decide.rules import decide as again

    assert again is decide
