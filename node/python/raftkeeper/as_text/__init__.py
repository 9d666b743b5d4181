"""Subtrees as text, for `raftkeeper export`, `diff` and `apply` (docs/operating/configuration-in-git.md).

    model        a znode as a file describes it, and as the server has it
    writing      znodes to YAML
    reading      YAML to znodes
    live         reads a subtree from a server
    comparison   finds how the two differ
    changes      the steps of a plan, and their requests
    identities   finds out which entries of an ACL match the session
    exposure     refuses a write that would show a value to someone whom the file excludes
    feasibility  refuses a plan that the server would stop halfway
    planning     orders the steps
    applying     makes them

Only the client protocol is used, so ACLs apply, and the server may be ZooKeeper.
"""
