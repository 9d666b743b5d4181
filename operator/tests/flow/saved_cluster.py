"""Copies of a fake cluster, which save each test the dozens of reconciles that create it."""

import copy
import itertools
from collections.abc import Iterator
from typing import Any

from tests.flow.controllers import Controllers, decode

WIRING = {"api", "servers", "on_change"}
"""The attributes that connect the fakes of one test, and are not part of their state."""


class SavedCluster:
    """The state of the API server, the controllers and the ensemble `zoo`."""

    def __init__(self, controllers: Controllers) -> None:
        self._states = _copy(_states_of(controllers))

    async def restore(self, controllers: Controllers) -> None:
        """Give new fakes a copy of this state, and start their nodes."""
        for state, saved in zip(_states_of(controllers), _copy(self._states), strict=True):
            state.update(saved)
        certificate = decode(controllers.of("secrets")["zoo-tls"])
        for pod, node in controllers.servers.keepers.nodes.items():
            address = controllers.of("pods")[pod]["status"]["podIP"]
            await controllers.servers.start(address, node, certificate)


def _states_of(controllers: Controllers) -> list[dict[str, Any]]:
    return [vars(controllers), vars(controllers.api.objects), vars(controllers.servers.keepers)]


def _copy(states: list[dict[str, Any]]) -> list[dict[str, Any]]:
    copies: dict[int, Any] = {}
    for state in states:
        for name, value in state.items():
            if isinstance(value, Iterator):  # `deepcopy` cannot copy counters
                state[name], duplicate = itertools.tee(value)
                copies[id(state[name])] = duplicate
    data = [{name: state[name] for name in state.keys() - WIRING} for state in states]
    return copy.deepcopy(data, copies)
