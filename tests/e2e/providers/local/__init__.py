"""The `local` provider: a three-zone Kubernetes cluster on this machine that needs no registry.

Each node has its own containerd, kubelet, cgroup and pod network. The provider tracks its processes, mounts and
firewall rules, either in a record or by a reserved name. `down` removes these and leaves the rest of the machine
alone.
"""
