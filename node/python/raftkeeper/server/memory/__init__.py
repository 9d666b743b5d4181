"""One memory budget, derived from the container's limit (ADR 15).

`system` reads the limit and the current use, and `budget` divides the limit. `alarm` replicates how much state each
member can hold. `monitor` measures the running process and returns free memory to the operating system.
"""
