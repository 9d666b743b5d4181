"""Coverage-guided fuzzers (`make fuzz`); see docs/internals/testing.md#fuzzing.

This file imports nothing, because `__main__` must load the instrumented engine first.
"""
