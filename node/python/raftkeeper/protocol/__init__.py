"""The formats and definitions that the node and its clients share. Nothing in this package performs I/O.

`wire` is the ZooKeeper codec, and `admin_routes` and `admin_models` define the admin API. `serving_state` lists the
states of a member (docs/design/sessions.md#the-serving-state): `server/lifecycle/serving.py` decides the current one,
and every probe, command and tool derives its answer from it. This package imports no other package of the node.
"""
