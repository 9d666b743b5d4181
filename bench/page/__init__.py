"""Writes docs/internals/performance.md, its charts and the README's table from the newest runs in bench/runs."""
