"""Models of the custom resources.

The CRDs are generated from these models (see tools/make_crds.py), so each field's default, bounds and
description are defined once. This package does not access the API server or the clock.
"""
