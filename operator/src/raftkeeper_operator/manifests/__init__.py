"""Pure functions that build Kubernetes objects, as plain dicts, from a spec.

Values that do not follow from the spec alone, such as replica counts, earlier templates and
certificates, are passed as arguments.
"""
