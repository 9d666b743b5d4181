name: Bug report
description: Report incorrect behavior, a crash or an incompatibility with ZooKeeper.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Do not report security vulnerabilities here. Follow SECURITY.md instead.
  - type: textarea
    id: behavior
    attributes:
      label: What happened, and what did you expect?
      description: For a compatibility problem, include what ZooKeeper does.
    validations:
      required: true
  - type: textarea
    id: reproduction
    attributes:
      label: Steps to reproduce
      description: Include the configuration or RaftKeeperCluster manifest, without secrets.
    validations:
      required: true
  - type: input
    id: version
    attributes:
      label: Versions
      description: The output of `raftkeeper --version`, and the client and Kubernetes versions.
    validations:
      required: true
  - type: textarea
    id: logs
    attributes:
      label: Status and logs
      description: >-
        The output of `raftkeeper status` or `kubectl raftkeeper status`, and the logs of all members. If a process
        hangs or is slow, first send it SIGQUIT (`kill -3 PID`), which adds the stacks of its threads to its log.
      render: text
