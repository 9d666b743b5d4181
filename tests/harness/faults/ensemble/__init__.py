"""The ensemble fault test (`make faults`): network, disk and process faults on real nodes in network namespaces.

It treats the nodes as black boxes, using only the client protocol, the admin API and the kernel.
"""
