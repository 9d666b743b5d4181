"""Reconciliation logic, as pure functions of the observed state. No I/O, clock or randomness.

Start with `rules.py`. The name of a function says what it returns:

-   A *rule* is listed in `rules.py`. It takes the facts, and returns a plan, or None if it has nothing to do.
-   `explain_*` returns a plan that only waits, or None.
-   `why_*` returns a reason as a phrase for a message, or '' if there is none. It can serve as a condition.
"""
