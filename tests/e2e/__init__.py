"""End-to-end tests of the operator and the images on a real Kubernetes cluster. See README.md.

The tests treat the node and the operator as black boxes.
"""
