"""The RaftKeeper Kubernetes operator.

The operator talks to nodes only through their documented network interfaces and must never import
`raftkeeper`. The two ship in separate images and may run at different versions.
"""

__version__ = "0.1.0"
