"""Checks what the person on call sees against what is true. See docs/internals/testing.md#fault-tests.

`table` states the expected diagnosis of each situation. The situations are the faults of the ensemble test, and those
in `client_limits` and `ordinary_work`. `check` brings one about and inspects the ensemble, with the help of `alerts`.
"""
