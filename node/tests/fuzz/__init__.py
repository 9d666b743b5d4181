"""Coverage-guided fuzzers (`make fuzz`); see docs/internals/fuzzing.md.

This file imports nothing, because `__main__` must load the instrumented engine first.
"""
