"""The `local` provider: a three-zone Kubernetes cluster on this machine that needs no registry.

Each node has its own containerd, kubelet, cgroup and pod network. Every process, mount and firewall
rule is recorded or has a reserved name, so that `down` removes exactly those.
"""
