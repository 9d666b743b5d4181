# The CRDs have their own chart because Helm never upgrades CRDs in a chart's crds/ directory.
apiVersion: v2
name: raftkeeper-crds
description: RaftKeeper CustomResourceDefinitions. Install and upgrade this chart before raftkeeper-operator.
type: application
version: 0.1.0
appVersion: 0.1.0
