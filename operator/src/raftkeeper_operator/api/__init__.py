"""Models of the custom resources.

The CRDs are generated from these models (see tools/make_crds.py), so each field's default, bounds and
description are defined once. This package does not access the API server or the clock.

To add a field to RaftKeeperCluster, define it here, and use it in `manifests`, or in `observe` and `decide`. Run
`make generate`, and add an invalid spec to `tests/e2e/specs` for each validation rule.
"""
