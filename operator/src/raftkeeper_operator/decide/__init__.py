"""Reconciliation logic, as pure functions of the observed state. No I/O, clock or randomness."""
