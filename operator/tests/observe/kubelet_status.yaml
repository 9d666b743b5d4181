# What a kubelet 1.34 with the default restart backoff wrote after a container's second exit. The pod was ready between
# the exits. tests/e2e/test_outages.py prints it. The log, the addresses, the image and the mounts are left out.
phase: Running
conditions:
- type: PodReadyToStartContainers
  observedGeneration: 1
  status: 'True'
  lastProbeTime: null
  lastTransitionTime: '2027-01-03T12:24:17Z'
- type: Initialized
  observedGeneration: 1
  status: 'True'
  lastProbeTime: null
  lastTransitionTime: '2027-01-03T12:24:13Z'
- type: Ready
  observedGeneration: 1
  status: 'False'
  lastProbeTime: null
  lastTransitionTime: '2027-01-03T12:26:12Z'
  reason: ContainersNotReady
  message: 'containers with unready status: [raftkeeper]'
- type: ContainersReady
  observedGeneration: 1
  status: 'False'
  lastProbeTime: null
  lastTransitionTime: '2027-01-03T12:26:12Z'
  reason: ContainersNotReady
  message: 'containers with unready status: [raftkeeper]'
- type: PodScheduled
  observedGeneration: 1
  status: 'True'
  lastProbeTime: null
  lastTransitionTime: '2027-01-03T12:24:13Z'
startTime: '2027-01-03T12:24:13Z'
containerStatuses:
- name: raftkeeper
  state:
    waiting:
      reason: CrashLoopBackOff
      message: back-off 10s restarting failed container=raftkeeper pod=zoo-0_e2e-failed-rollout-survives-the-second-exit-of-another(495f835d-b40f-46a7-a497-071e9f52aaa6)
  lastState:
    terminated:
      exitCode: 137
      reason: Error
      startedAt: '2027-01-03T12:25:54Z'
      finishedAt: '2027-01-03T12:26:11Z'
      containerID: containerd://41e50b64b32764ebabcea81c3f54978a20b478cb01c0071cb91170fff03479a5
  ready: false
  restartCount: 1
  started: false
