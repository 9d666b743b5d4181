"""From a spec to Kubernetes objects: pure functions that return plain dicts. No I/O, no clock.

What does not follow from the spec alone (numbers of replicas, templates of earlier revisions, certificates) is
an argument: it is decided elsewhere.
"""
