"""Compares `PathMap` with a dictionary."""

import random

from raftkeeper.history.path_map import PathMap
from raftkeeper.protocol.paths import ancestors_of


def test_ancestors_are_those_that_a_dictionary_finds() -> None:
    chance, found, model = random.Random(1), PathMap[int](), dict[str, int]()
    for value in range(2000):
        path = "/" + "/".join(chance.choices("ab", k=chance.randrange(5)))
        if chance.random() < 0.4:
            model[path] = found.add(path, value)
        else:
            assert found.pop(path) == model.pop(path, None)
        above = [model[one] for one in ancestors_of(path) if one in model]
        assert [*found.above(path)] == above[::-1]
