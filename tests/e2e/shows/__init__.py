"""Runs whose results are shown in the documentation: a picture of a cluster's life, and the cost of the
operator.

They measure on a provider's cluster, and write into `docs/internals`. They are no tests, and fail only if there
is nothing to show.
"""
