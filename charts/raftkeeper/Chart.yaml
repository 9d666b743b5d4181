apiVersion: v2
name: raftkeeper
description: A RaftKeeper cluster with an optional backup schedule. Requires raftkeeper-operator.
type: application
version: 0.1.0
appVersion: 0.1.0
