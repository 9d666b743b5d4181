"""Clients for the ZooKeeper protocol (a pipelined and a blocking session), the admin API and health checks.

`session` is the only ZooKeeper session. `znodes` is its blocking wrapper, which resumes it after a lost connection, and
`admin` calls the admin API. `health` judges an ensemble from what `probes` collects, and `outcome` counts what an
operation has changed. The clients reach nodes only over the network, and import neither `raftkeeper.server` nor
`raftkeeper.admin`.
"""
