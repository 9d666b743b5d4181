"""Observation of a cluster, producing the immutable state on which each decision is based."""
