"""Imports what nodes and commands need, in the process that `forking` forks."""

import gc
import pkgutil
from importlib import import_module

# A collection in a fork would copy the pages of every object, unless the objects are frozen. See `gc.freeze`.
gc.disable()
for _package in ("server", "admin", "client", "backup", "history", "cli"):
    _parent = import_module(f"raftkeeper.{_package}")
    for _module in pkgutil.iter_modules(_parent.__path__, f"{_parent.__name__}."):
        import_module(_module.name)
gc.freeze()
