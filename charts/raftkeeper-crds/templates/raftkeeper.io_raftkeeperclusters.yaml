# Made by `make crds` from operator/src/raftkeeper_operator/api; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: raftkeeperclusters.raftkeeper.io
  annotations:
    helm.sh/resource-policy: keep
spec:
  group: raftkeeper.io
  scope: Namespaced
  names:
    kind: RaftKeeperCluster
    listKind: RaftKeeperClusterList
    plural: raftkeeperclusters
    singular: raftkeepercluster
    shortNames:
    - rk
    categories:
    - raftkeeper
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        description: An ensemble of RaftKeeper, a coordination service that speaks the ZooKeeper protocol.
        properties:
          apiVersion:
            type: string
          kind:
            type: string
          metadata:
            type: object
          spec:
            type: object
            description: The desired state of the cluster.
            properties:
              replicas:
                type: integer
                minimum: 1
                maximum: 9
                description: 'Number of voting members: 1, 3, 5, 7 or 9. Three members tolerate the failure
                  of one, five the failure of two.'
                default: 3
              version:
                type: string
                pattern: ^[0-9]+\.[0-9]+\.[0-9]+(-[0-9A-Za-z.]+)?$
                maxLength: 32
                description: 'Version of RaftKeeper to run. Default: the operator''s own version, so that
                  an upgrade of the operator also upgrades the cluster.'
              image:
                type: object
                description: 'Container image of the members. Default: the operator''s default repository,
                  with `version` as the tag.'
                properties:
                  repository:
                    type: string
                    pattern: ^[a-zA-Z0-9][-._/:a-zA-Z0-9]*$
                    maxLength: 255
                    description: Registry and name, without tag.
                  tag:
                    type: string
                    pattern: ^[a-zA-Z0-9_][-._a-zA-Z0-9]*$
                    maxLength: 128
                  digest:
                    type: string
                    pattern: ^sha256:[0-9a-f]{64}$
                    maxLength: 71
                    description: Digest of the image, instead of a tag.
                  pullPolicy:
                    type: string
                    enum:
                    - IfNotPresent
                    - Always
                    - Never
                    default: IfNotPresent
                  pullSecrets:
                    type: array
                    maxItems: 8
                    description: Secrets with the credentials for the registry.
                    x-kubernetes-list-type: set
                    items:
                      type: string
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      minLength: 1
                      maxLength: 253
                    default: []
                x-kubernetes-validations:
                - rule: '!has(self.tag) || !has(self.digest)'
                  message: give either tag or digest
                  fieldPath: .digest
                default:
                  pullPolicy: IfNotPresent
                  pullSecrets: []
              resources:
                type: object
                description: 'CPU and memory of each member: requests and limits of its container.'
                properties:
                  requests:
                    type: object
                    maxProperties: 8
                    additionalProperties:
                      pattern: ^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$
                      maxLength: 24
                      anyOf:
                      - type: integer
                      - type: string
                      x-kubernetes-int-or-string: true
                    default:
                      cpu: 250m
                      memory: 512Mi
                  limits:
                    type: object
                    maxProperties: 8
                    additionalProperties:
                      pattern: ^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$
                      maxLength: 24
                      anyOf:
                      - type: integer
                      - type: string
                      x-kubernetes-int-or-string: true
                    default:
                      memory: 1Gi
                default: {}
              storage:
                type: object
                description: Volumes of the members.
                properties:
                  data:
                    type: object
                    description: The data volume of each member. It holds the snapshots, and the log if
                      `storage.log` is not set.
                    properties:
                      size:
                        type: string
                        pattern: ^[0-9]+(\.[0-9]+)?(Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$
                        maxLength: 24
                        description: Size of each member's volume. You can increase it later, if the storage
                          class allows volume expansion.
                        default: 10Gi
                      storageClassName:
                        type: string
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        minLength: 1
                        maxLength: 253
                        description: 'Storage class of new volumes. Default: the default class of the
                          Kubernetes cluster. Existing volumes keep their class until their members are
                          replaced. The class should have the binding mode WaitForFirstConsumer; otherwise
                          a volume may be created in another zone than its pod.'
                    x-kubernetes-validations:
                    - rule: quantity(self.size).compareTo(quantity('256Mi')) >= 0
                      message: must be at least 256Mi, to have room for two segments of the log and three
                        snapshots
                      fieldPath: .size
                    default:
                      size: 10Gi
                  log:
                    type: object
                    description: 'A separate volume for the log. Default: the log is on the data volume.
                      Both volumes together are the

                      member''s disk: a member that has lost one of them is replaced.'
                    properties:
                      size:
                        type: string
                        pattern: ^[0-9]+(\.[0-9]+)?(Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$
                        maxLength: 24
                        description: Size of each log volume. It should be several times `raft.snapshotEveryLogBytes`.
                          You can increase it later.
                        default: 4Gi
                      storageClassName:
                        type: string
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        minLength: 1
                        maxLength: 253
                        description: 'Storage class of new log volumes. Default: the default class of
                          the Kubernetes cluster. Choose a fast one, which is available in the same zones
                          as the class of the data volumes.'
                    x-kubernetes-validations:
                    - rule: quantity(self.size).compareTo(quantity('256Mi')) >= 0
                      message: 'must be at least 256Mi: the log keeps several segments, and everything
                        since the last snapshot'
                      fieldPath: .size
                  retention:
                    type: object
                    description: What happens to volumes that are not needed any more.
                    properties:
                      whenScaled:
                        type: string
                        enum:
                        - Quarantine
                        - Retain
                        - Delete
                        description: 'What happens to the volume of a removed member. Quarantine: it is
                          kept for quarantineFor, but deleted earlier if the cluster grows again and a
                          new member needs its name. Retain: it is kept until you delete it; a new member
                          that needs its name waits for that. Delete: it is deleted at once. A volume
                          is never deleted while its member is in the ensemble.'
                        default: Quarantine
                      quarantineFor:
                        type: string
                        pattern: ^([0-9]+(ms|s|m|h))+$
                        maxLength: 16
                        description: How long Quarantine keeps a volume, at most.
                        default: 168h
                      whenDeleted:
                        type: string
                        enum:
                        - Retain
                        - Delete
                        description: What happens to all volumes when the RaftKeeperCluster is deleted.
                          The value at that moment counts, even if the cluster is paused or hibernated.
                          A new cluster with the same name uses retained volumes again, with their data.
                        default: Retain
                    default: {}
                default:
                  data:
                    size: 10Gi
                  retention:
                    whenScaled: Quarantine
                    quarantineFor: 168h
                    whenDeleted: Retain
              placement:
                type: object
                description: Where members run.
                properties:
                  zones:
                    type: array
                    maxItems: 9
                    description: 'Names of the zones where members run. Each zone has its own StatefulSet,
                      and members are spread evenly over the zones. When you remove a zone from the list,
                      its members move to the others, one at a time. Empty: there is one StatefulSet,
                      and the scheduler spreads its pods by `topologyKey`.'
                    x-kubernetes-list-type: set
                    items:
                      type: string
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      minLength: 1
                      maxLength: 40
                    default: []
                  topologyKey:
                    type: string
                    pattern: ^([a-zA-Z0-9.-]+/)?[-._a-zA-Z0-9]+$
                    maxLength: 317
                    description: Label of the Kubernetes nodes that names their zone.
                    default: topology.kubernetes.io/zone
                  zonePolicy:
                    type: string
                    enum:
                    - Required
                    - Preferred
                    description: 'Required: a pod stays pending if it cannot run in the right zone. Preferred:
                      it then runs in another zone. Default: Required if `zones` is set, otherwise Preferred,
                      so that a Kubernetes without zones works too.'
                  nodeAntiAffinity:
                    type: string
                    enum:
                    - Required
                    - Preferred
                    - Disabled
                    description: 'Required: two members never run on the same node. Preferred: they do
                      only if there is no other node. Disabled: for tests on a Kubernetes with one node.'
                    default: Required
                  leaderZones:
                    type: array
                    maxItems: 9
                    description: Zones where the leader should run, for example those near the clients
                      that write.
                    x-kubernetes-list-type: set
                    items:
                      type: string
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      minLength: 1
                      maxLength: 40
                    default: []
                x-kubernetes-validations:
                - rule: size(self.zones) == 0 || self.leaderZones.all(z, z in self.zones)
                  message: must be among placement.zones, because only a member can lead
                  fieldPath: .leaderZones
                - rule: '!(''default'' in self.zones)'
                  message: 'a zone cannot be called default: clusters without zones use this name'
                  fieldPath: .zones
                default:
                  zones: []
                  topologyKey: topology.kubernetes.io/zone
                  nodeAntiAffinity: Required
                  leaderZones: []
              raft:
                type: object
                description: Consensus among the members, and when snapshots are taken.
                properties:
                  heartbeatInterval:
                    type: string
                    pattern: ^([0-9]+(ms|s|m|h))+$
                    maxLength: 16
                    description: Time between two heartbeats of the leader.
                    default: 50ms
                  electionTimeout:
                    type: string
                    pattern: ^([0-9]+(ms|s|m|h))+$
                    maxLength: 16
                    description: Members elect a new leader when they have heard nothing from the leader
                      for this long. If the leader's process ends, they notice it at once; this timeout
                      is for nodes and networks that fail silently. Rounded to whole heartbeats.
                    default: 1s
                  snapshotEveryLogBytes:
                    type: string
                    pattern: ^[0-9]+(\.[0-9]+)?(Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$
                    maxLength: 24
                    description: A snapshot is taken after this many bytes of log. This limits how much
                      log a member has to replay when it starts.
                    default: 256Mi
                  snapshotEveryEntries:
                    type: integer
                    minimum: 100
                    maximum: 1000000000
                    description: A snapshot is taken after this many log entries. An entry is a batch
                      of requests.
                    default: 1000000
                  snapshotsRetained:
                    type: integer
                    minimum: 1
                    maximum: 100
                    description: Number of snapshots to keep. The log since the oldest of them is kept
                      too.
                    default: 3
                x-kubernetes-validations:
                - rule: duration(self.heartbeatInterval).getMilliseconds() >= 5 && duration(self.heartbeatInterval).getMilliseconds()
                    <= 1000
                  message: must be between 5ms and 1s
                  fieldPath: .heartbeatInterval
                - rule: duration(self.electionTimeout).getMilliseconds() >= 4 * duration(self.heartbeatInterval).getMilliseconds()
                    && duration(self.electionTimeout).getMilliseconds() <= 100 * duration(self.heartbeatInterval).getMilliseconds()
                  message: 'must be 4 to 100 times heartbeatInterval: with a shorter timeout one late
                    heartbeat would cause an election'
                  fieldPath: .electionTimeout
                - rule: quantity(self.snapshotEveryLogBytes).compareTo(quantity('64Ki')) >= 0 && quantity(self.snapshotEveryLogBytes).compareTo(quantity('1Ti'))
                    <= 0
                  message: must be between 64Ki and 1Ti
                  fieldPath: .snapshotEveryLogBytes
                default:
                  heartbeatInterval: 50ms
                  electionTimeout: 1s
                  snapshotEveryLogBytes: 256Mi
                  snapshotEveryEntries: 1000000
                  snapshotsRetained: 3
              keeper:
                type: object
                description: Sessions, connections and features for clients.
                properties:
                  minSessionTimeout:
                    type: string
                    pattern: ^([0-9]+(ms|s|m|h))+$
                    maxLength: 16
                    description: Shortest session timeout. A client that asks for less gets this one.
                    default: 4s
                  maxSessionTimeout:
                    type: string
                    pattern: ^([0-9]+(ms|s|m|h))+$
                    maxLength: 16
                    description: Longest session timeout. A client that asks for more gets this one.
                    default: 40s
                  maxConnections:
                    type: integer
                    minimum: 1
                    maximum: 1000000
                    description: Maximum number of client connections to one member.
                    default: 16000
                  linearizableReads:
                    type: boolean
                    description: Every read sees all writes that were acknowledged before it, by any member.
                      Each read then costs a round trip to the leader.
                    default: false
                  readOnlyMode:
                    type: boolean
                    description: While there is no leader, serve clients that accept a read-only server.
                    default: false
                  ttlNodes:
                    type: boolean
                    description: Whether clients can create znodes with a time to live (TTL).
                    default: true
                  fourLetterWords:
                    type: array
                    maxItems: 40
                    description: 'Four-letter words that members answer on the client port; `*` means
                      all. Empty: the default, which leaves out expensive ones.'
                    x-kubernetes-list-type: set
                    items:
                      type: string
                      pattern: ^([a-z]{4}|\*)$
                      maxLength: 4
                    default: []
                  extra:
                    type: object
                    maxProperties: 32
                    description: 'More settings of the members, as `section.key: value` (docs/reference/configuration.md).
                      With an unknown setting the first restarted pod does not start; the rollout then
                      stops, and the condition Upgraded reports it.'
                    x-kubernetes-map-type: granular
                    additionalProperties:
                      type: string
                      maxLength: 1024
                    default: {}
                x-kubernetes-validations:
                - rule: duration(self.minSessionTimeout) >= duration('100ms') && duration(self.maxSessionTimeout)
                    <= duration('24h')
                  message: session timeouts must be between 100ms and 24h
                - rule: duration(self.minSessionTimeout) <= duration(self.maxSessionTimeout)
                  message: must not be above maxSessionTimeout
                  fieldPath: .minSessionTimeout
                - rule: self.extra.all(k, !k.startsWith('admin.') && !k.startsWith('ensemble.') && !k.startsWith('http.')
                    && !k.startsWith('peer.') && !k.startsWith('client.tls_') && k != 'auth.super_digest'
                    && k != 'client.listen' && k != 'client.plaintext' && k != 'client.port' && k != 'storage.data_dir'
                    && k != 'storage.log_dir')
                  message: 'contains a setting that belongs to the operator: addresses, ports, TLS, paths
                    and membership follow from other fields of the spec'
                  fieldPath: .extra
                - rule: self.extra.all(k, k.matches('^[a-z_]+[.][a-z_]+$'))
                  message: keys have the form section.key, for instance client.outstanding_max
                  fieldPath: .extra
                default:
                  minSessionTimeout: 4s
                  maxSessionTimeout: 40s
                  maxConnections: 16000
                  linearizableReads: false
                  readOnlyMode: false
                  ttlNodes: true
                  fourLetterWords: []
                  extra: {}
              tls:
                type: object
                description: TLS for clients and between members.
                properties:
                  client:
                    type: object
                    description: TLS between clients and members, on port 2281.
                    properties:
                      mode:
                        type: string
                        enum:
                        - Disabled
                        - Permissive
                        - Required
                        description: 'Disabled: clients use port 2181, without TLS. Required: clients
                          use port 2281, with TLS. Permissive: both ports are open.'
                        default: Disabled
                      secretName:
                        type: string
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        minLength: 1
                        maxLength: 253
                        description: 'Secret of type kubernetes.io/tls with tls.crt and tls.key, and with
                          ca.crt if certificates of clients are checked. cert-manager writes such Secrets.
                          The certificate must be valid for the name of the client Service. Default: the
                          operator issues a certificate from the cluster''s own CA, which clients find
                          in ConfigMap <cluster>-ca-bundle.'
                      issuerRef:
                        type: object
                        description: cert-manager issuer that signs the certificate. The operator creates
                          the Certificate object.
                        required:
                        - name
                        properties:
                          name:
                            type: string
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            minLength: 1
                            maxLength: 253
                          kind:
                            type: string
                            minLength: 1
                            maxLength: 63
                            description: Issuer (in the cluster's namespace), ClusterIssuer, or the kind
                              of an external issuer.
                            default: Issuer
                          group:
                            type: string
                            minLength: 1
                            maxLength: 253
                            default: cert-manager.io
                      clientAuth:
                        type: string
                        enum:
                        - None
                        - Want
                        - Need
                        description: 'None: clients need no certificate. Want: the certificate of a client
                          is checked if it sends one. Need: clients without a certificate are refused.
                          Want and Need require secretName or issuerRef, because the operator''s own CA
                          signs no clients.'
                        default: None
                    x-kubernetes-validations:
                    - rule: self.clientAuth != 'Need' || self.mode == 'Required'
                      message: 'Need requires mode Required: otherwise clients without a certificate could
                        use the port without TLS'
                      fieldPath: .clientAuth
                    - rule: self.mode != 'Disabled' || !has(self.secretName)
                      message: 'has no effect while mode is Disabled: set mode to Permissive or Required
                        to use it'
                      fieldPath: .secretName
                    - rule: self.mode != 'Disabled' || !has(self.issuerRef)
                      message: 'has no effect while mode is Disabled: set mode to Permissive or Required
                        to use it'
                      fieldPath: .issuerRef
                    - rule: self.clientAuth == 'None' || has(self.secretName) || has(self.issuerRef)
                      message: 'Want and Need require secretName or issuerRef, whose ca.crt is used to
                        check clients: the operator''s own CA signs members only, so every client with
                        a certificate would be refused'
                      fieldPath: .clientAuth
                    - rule: '!has(self.secretName) || !has(self.issuerRef)'
                      message: 'give secretName or issuerRef, not both: either you create the Secret,
                        or the issuer does'
                    default:
                      mode: Disabled
                      clientAuth: None
                  peer:
                    type: object
                    description: TLS between members, and for the admin API. It is always on.
                    properties:
                      secretName:
                        type: string
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        minLength: 1
                        maxLength: 253
                        description: 'Secret with tls.crt, tls.key and ca.crt; cert-manager writes such
                          Secrets. The certificate must be valid as server and as client, for the names
                          *.<cluster>-members.<namespace>.svc, *.<cluster>-members.<namespace>.svc.cluster.local
                          (or your cluster domain) and <cluster>-members.<namespace>.svc. Default: the
                          operator creates a CA, and renews the certificate after 2/3 of its lifetime.'
                      issuerRef:
                        type: object
                        description: 'cert-manager issuer that signs the members'' certificates. The operator
                          creates the Certificate object.

                          The issuer must write ca.crt: issuers of kind CA or Vault do, ACME issuers do
                          not.'
                        required:
                        - name
                        properties:
                          name:
                            type: string
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            minLength: 1
                            maxLength: 253
                          kind:
                            type: string
                            minLength: 1
                            maxLength: 63
                            description: Issuer (in the cluster's namespace), ClusterIssuer, or the kind
                              of an external issuer.
                            default: Issuer
                          group:
                            type: string
                            minLength: 1
                            maxLength: 253
                            default: cert-manager.io
                    x-kubernetes-validations:
                    - rule: '!has(self.secretName) || !has(self.issuerRef)'
                      message: 'give secretName or issuerRef, not both: either you create the Secret,
                        or the issuer does'
                    default: {}
                default:
                  client:
                    mode: Disabled
                    clientAuth: None
                  peer: {}
              auth:
                type: object
                description: The super user, who passes every ACL.
                properties:
                  superDigest:
                    type: object
                    description: Key of a Secret that holds `user:base64(sha1(user:password))` of the
                      super user.
                    required:
                    - key
                    - name
                    properties:
                      name:
                        type: string
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        minLength: 1
                        maxLength: 253
                      key:
                        type: string
                        pattern: ^[-._a-zA-Z0-9]+$
                        minLength: 1
                        maxLength: 253
                default: {}
              services:
                type: object
                description: Services of the cluster.
                properties:
                  client:
                    type: object
                    description: The Service that clients connect to. It sends them to ready members.
                    properties:
                      type:
                        type: string
                        enum:
                        - ClusterIP
                        - NodePort
                        - LoadBalancer
                        default: ClusterIP
                      annotations:
                        type: object
                        maxProperties: 64
                        additionalProperties:
                          type: string
                          maxLength: 1024
                        default: {}
                      labels:
                        type: object
                        maxProperties: 64
                        additionalProperties:
                          type: string
                          maxLength: 1024
                        default: {}
                      externalTrafficPolicy:
                        type: string
                        enum:
                        - Cluster
                        - Local
                      loadBalancerSourceRanges:
                        type: array
                        maxItems: 64
                        description: Networks (CIDR) from which the load balancer accepts connections.
                        x-kubernetes-list-type: set
                        items:
                          type: string
                          maxLength: 43
                        default: []
                    x-kubernetes-validations:
                    - rule: '!has(self.externalTrafficPolicy) || self.type != ''ClusterIP'''
                      message: can be used only with type LoadBalancer or NodePort
                      fieldPath: .externalTrafficPolicy
                    default:
                      type: ClusterIP
                      annotations: {}
                      labels: {}
                      loadBalancerSourceRanges: []
                default:
                  client:
                    type: ClusterIP
                    annotations: {}
                    labels: {}
                    loadBalancerSourceRanges: []
              podTemplate:
                type: object
                description: 'Changes to the members'' pods. They are merged like a strategic merge patch
                  of `kubectl patch`. Containers, volumes and variables are merged by name; the member''s
                  container is called `raftkeeper`. Fields that the operator needs for itself cannot be
                  changed: they are ignored, and the condition SpecAccepted names them.'
                properties:
                  metadata:
                    type: object
                    description: Labels and annotations of the pods.
                    properties:
                      labels:
                        type: object
                        maxProperties: 64
                        additionalProperties:
                          type: string
                          maxLength: 1024
                        default: {}
                      annotations:
                        type: object
                        maxProperties: 64
                        additionalProperties:
                          type: string
                          maxLength: 1024
                        default: {}
                    default: {}
                  spec:
                    type: object
                    description: Fields of a pod's spec.
                    x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-validations:
                    - fieldPath: .hostname
                      message: hostname belongs to the operator and cannot be changed
                      rule: '!has(self.hostname)'
                    - fieldPath: .subdomain
                      message: subdomain belongs to the operator and cannot be changed
                      rule: '!has(self.subdomain)'
                    - fieldPath: .restartPolicy
                      message: restartPolicy belongs to the operator and cannot be changed
                      rule: '!has(self.restartPolicy)'
                    - fieldPath: .hostNetwork
                      message: hostNetwork belongs to the operator and cannot be changed
                      rule: '!has(self.hostNetwork)'
                    - fieldPath: .automountServiceAccountToken
                      message: automountServiceAccountToken belongs to the operator and cannot be changed
                      rule: '!has(self.automountServiceAccountToken)'
                    properties:
                      hostname:
                        type: string
                      subdomain:
                        type: string
                      restartPolicy:
                        type: string
                      hostNetwork:
                        type: boolean
                      automountServiceAccountToken:
                        type: boolean
                      containers:
                        type: array
                        maxItems: 16
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                          required:
                          - name
                          properties:
                            name:
                              type: string
                              minLength: 1
                              maxLength: 63
                      initContainers:
                        type: array
                        maxItems: 16
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                          required:
                          - name
                          properties:
                            name:
                              type: string
                              minLength: 1
                              maxLength: 63
                      volumes:
                        type: array
                        maxItems: 64
                        items:
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                          required:
                          - name
                          properties:
                            name:
                              type: string
                              minLength: 1
                              maxLength: 63
                    default: {}
                default:
                  metadata:
                    labels: {}
                    annotations: {}
                  spec: {}
              upgrade:
                type: object
                description: How a new version, image or setting reaches the members.
                properties:
                  strategy:
                    type: string
                    enum:
                    - Auto
                    - OnDelete
                    - Paused
                    description: 'Auto: one pod at a time is restarted, followers first, and the leader
                      last, after a transfer of leadership. OnDelete: a pod gets the new template when
                      somebody deletes it. Paused: nothing changes for now.'
                    default: Auto
                  minHealthySeconds:
                    type: integer
                    minimum: 0
                    maximum: 3600
                    description: How long a restarted member must be ready and caught up before the next
                      one is restarted.
                    default: 15
                  progressDeadline:
                    type: string
                    pattern: ^([0-9]+(ms|s|m|h))+$
                    maxLength: 16
                    description: The rollout has stalled if a restarted member is not ready within this
                      time.
                    default: 10m
                  onFailure:
                    type: string
                    enum:
                    - Rollback
                    - Pause
                    description: 'What happens when the rollout has stalled. Rollback: the members go
                      back to the last revision that all of them ran well with. Pause: the rollout waits
                      for you.'
                    default: Rollback
                default: {}
              disruption:
                type: object
                description: Which disruptions of members are allowed.
                properties:
                  podDisruptionBudget:
                    type: boolean
                    description: Create a PodDisruptionBudget. A drain of nodes then evicts one member
                      at a time, and none while another member is down.
                    default: true
                  allowSingleNodeDrain:
                    type: boolean
                    description: Whether a drain may evict the only member of a cluster with one replica.
                      The cluster is then down until that member runs again.
                    default: true
                  replaceAfter:
                    type: string
                    pattern: ^(Never|([0-9]+(ms|s|m|h))+)$
                    maxLength: 16
                    description: 'A member is replaced when its disk has been damaged for this long, or
                      when the Node object that its volume is bound to has been gone for this long. While
                      the Node object exists the operator waits, even if the node is cordoned, full or
                      not ready. Never: the operator does not replace such members.'
                    default: 30m
                default: {}
              monitoring:
                type: object
                description: Objects for the Prometheus operator. They are created only if its CRDs are
                  installed.
                properties:
                  serviceMonitor:
                    type: boolean
                    description: Create a ServiceMonitor, so that Prometheus scrapes the members.
                    default: false
                  prometheusRule:
                    type: boolean
                    description: Create a PrometheusRule with alerts for this cluster.
                    default: false
                  interval:
                    type: string
                    pattern: ^([0-9]+(ms|s|m|h))+$
                    maxLength: 16
                    description: How often members are scraped.
                    default: 30s
                  labels:
                    type: object
                    maxProperties: 64
                    description: Labels of both objects, by which Prometheus selects them.
                    additionalProperties:
                      type: string
                      maxLength: 1024
                    default: {}
                default: {}
              logging:
                type: object
                description: What members write to their logs.
                properties:
                  level:
                    type: string
                    enum:
                    - debug
                    - info
                    - warning
                    - error
                    description: Lowest level of messages that are written.
                    default: info
                  format:
                    type: string
                    enum:
                    - json
                    - console
                    default: json
                default: {}
              networkPolicy:
                type: object
                description: A NetworkPolicy for the members.
                properties:
                  enabled:
                    type: boolean
                    description: Accept connections only from other members, the operator, backups, and
                      the sources below.
                    default: false
                  clients:
                    type: array
                    maxItems: 32
                    description: 'Sources that can connect to the client ports, as NetworkPolicyPeers
                      (podSelector, namespaceSelector, ipBlock). Empty: all.'
                    x-kubernetes-list-type: atomic
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    default: []
                  monitoring:
                    type: array
                    maxItems: 32
                    description: 'Sources that can connect to the metrics port, also as NetworkPolicyPeers.
                      Empty: all.'
                    x-kubernetes-list-type: atomic
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    default: []
                default: {}
              hibernate:
                type: boolean
                description: Stop all members and keep their volumes. Set it to false to start them again.
                default: false
              paused:
                type: boolean
                description: 'The operator only watches and reports, and changes nothing. One exception:
                  it still makes sure that Kubernetes does not delete volumes that have to be retained.'
                default: false
              bootstrap:
                type: object
                description: How a new ensemble is created. Used only once, at the bootstrap.
                properties:
                  restore:
                    type: object
                    description: Start with the znodes of a backup.
                    properties:
                      backupName:
                        type: string
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        minLength: 1
                        maxLength: 253
                        description: A RaftKeeperBackup of this namespace that succeeded.
                      source:
                        type: object
                        description: Where the backup is stored, if there is no RaftKeeperBackup for it.
                        required:
                        - file
                        properties:
                          volume:
                            type: object
                            description: A folder of a volume.
                            required:
                            - claimName
                            properties:
                              claimName:
                                type: string
                                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                minLength: 1
                                maxLength: 253
                                description: A PersistentVolumeClaim of the namespace.
                              path:
                                type: string
                                pattern: ^([a-zA-Z0-9_-][-._a-zA-Z0-9]*(/[a-zA-Z0-9_-][-._a-zA-Z0-9]*)*)?$
                                maxLength: 512
                                description: Folder below the volume's root.
                                default: ''
                          s3:
                            type: object
                            description: A bucket that speaks the S3 protocol.
                            required:
                            - bucket
                            - credentialsSecret
                            properties:
                              bucket:
                                type: string
                                pattern: ^[a-z0-9][-.a-z0-9]+[a-z0-9]$
                                maxLength: 63
                              prefix:
                                type: string
                                maxLength: 512
                                description: Prefix of the keys of all backups.
                                default: ''
                              endpoint:
                                type: string
                                pattern: ^https?://[^ ]+$
                                maxLength: 512
                                description: 'Address of the S3 service. Default: Amazon S3.'
                              region:
                                type: string
                                pattern: ^[-a-z0-9]+$
                                maxLength: 64
                              credentialsSecret:
                                type: string
                                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                minLength: 1
                                maxLength: 253
                                description: Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY,
                                  and AWS_SESSION_TOKEN if needed.
                          file:
                            type: string
                            pattern: ^[^/][^ ]*$
                            minLength: 1
                            maxLength: 512
                            description: 'Name of the backup''s file there: `status.file` of its RaftKeeperBackup.'
                        x-kubernetes-validations:
                        - rule: has(self.volume) != has(self.s3)
                          message: give exactly one of volume and s3
                    x-kubernetes-validations:
                    - rule: has(self.backupName) != has(self.source)
                      message: 'give either backupName or source: backupName is a RaftKeeperBackup of
                        this namespace, and source is the place where a backup is stored'
                default: {}
              recovery:
                type: object
                description: Recovery that the operator does only on request.
                properties:
                  forceQuorum:
                    type: object
                    description: Recovers a cluster that has permanently lost a majority of its volumes.
                      Acknowledged writes may be lost. The data of one member, the survivor, become a
                      new ensemble. All other members join it with empty disks; their old data stay on
                      their volumes, but are not used. The operator refuses this while there is a leader,
                      or while a majority can still come back. See docs/runbook/permanent-quorum-loss.md.
                    properties:
                      epoch:
                        type: integer
                        minimum: 0
                        maximum: 1000000
                        description: 'Increase it by one to request one recovery. Do this only after the
                          majority is lost: an epoch that is set while there is a leader has no effect
                          later. 0: no recovery was ever requested.'
                        default: 0
                      survivor:
                        type: string
                        pattern: ^(Auto|[a-z0-9][-a-z0-9]*)$
                        maxLength: 63
                        description: 'The pod whose data are kept. Auto: the pod with the newest log.'
                        default: Auto
                      acknowledgeDataLoss:
                        type: boolean
                        description: Confirms that you accept the loss of writes that only the lost members
                          had.
                        default: false
                    x-kubernetes-validations:
                    - rule: self.epoch >= oldSelf.epoch
                      message: 'can only increase: each recovery has its own epoch'
                      fieldPath: .epoch
                    - rule: self.epoch == 0 || self.acknowledgeDataLoss
                      message: 'a forced recovery may lose acknowledged writes: read docs/runbook/permanent-quorum-loss.md,
                        then set acknowledgeDataLoss to true'
                      fieldPath: .acknowledgeDataLoss
                    default:
                      epoch: 0
                      survivor: Auto
                      acknowledgeDataLoss: false
                default:
                  forceQuorum:
                    epoch: 0
                    survivor: Auto
                    acknowledgeDataLoss: false
            x-kubernetes-validations:
            - rule: self.replicas % 2 == 1
              message: 'must be odd: 1, 3, 5, 7 or 9. With an even number no more members can fail than
                with one member less'
              fieldPath: .replicas
            default:
              replicas: 3
              image:
                pullPolicy: IfNotPresent
                pullSecrets: []
              resources:
                requests:
                  cpu: 250m
                  memory: 512Mi
                limits:
                  memory: 1Gi
              storage:
                data:
                  size: 10Gi
                retention:
                  whenScaled: Quarantine
                  quarantineFor: 168h
                  whenDeleted: Retain
              placement:
                zones: []
                topologyKey: topology.kubernetes.io/zone
                nodeAntiAffinity: Required
                leaderZones: []
              raft:
                heartbeatInterval: 50ms
                electionTimeout: 1s
                snapshotEveryLogBytes: 256Mi
                snapshotEveryEntries: 1000000
                snapshotsRetained: 3
              keeper:
                minSessionTimeout: 4s
                maxSessionTimeout: 40s
                maxConnections: 16000
                linearizableReads: false
                readOnlyMode: false
                ttlNodes: true
                fourLetterWords: []
                extra: {}
              tls:
                client:
                  mode: Disabled
                  clientAuth: None
                peer: {}
              auth: {}
              services:
                client:
                  type: ClusterIP
                  annotations: {}
                  labels: {}
                  loadBalancerSourceRanges: []
              podTemplate:
                metadata:
                  labels: {}
                  annotations: {}
                spec: {}
              upgrade:
                strategy: Auto
                minHealthySeconds: 15
                progressDeadline: 10m
                onFailure: Rollback
              disruption:
                podDisruptionBudget: true
                allowSingleNodeDrain: true
                replaceAfter: 30m
              monitoring:
                serviceMonitor: false
                prometheusRule: false
                interval: 30s
                labels: {}
              logging:
                level: info
                format: json
              networkPolicy:
                enabled: false
                clients: []
                monitoring: []
              hibernate: false
              paused: false
              bootstrap: {}
              recovery:
                forceQuorum:
                  epoch: 0
                  survivor: Auto
                  acknowledgeDataLoss: false
          status:
            type: object
            description: The observed state of the cluster.
            properties:
              observedGeneration:
                type: integer
              phase:
                type: string
                enum:
                - Pending
                - Bootstrapping
                - Running
                - Scaling
                - Upgrading
                - Repairing
                - Hibernated
                - QuorumLost
                - Paused
                - Blocked
                - Deleting
              ready:
                type: string
                description: 'Ready voters and desired voters: `3/3`.'
              clusterId:
                type: string
              configIndex:
                type: integer
              term:
                type: integer
              version:
                type: string
                description: Version that the members run. During an upgrade it is the lowest one.
              targetVersion:
                type: string
              featureLevel:
                type: integer
                description: 'Feature level in use: the format of log and snapshots. Releases that support
                  only a lower level cannot be used any more.'
              image:
                type: string
              revision:
                type: string
                description: Revision of the pod template that the spec asks for.
              selector:
                type: string
              voters:
                type: integer
              learners:
                type: integer
              readyReplicas:
                type: integer
              updatedReplicas:
                type: integer
              zonesSummary:
                type: string
                description: Voters by zone, as `a:1 b:1 c:1`.
              leader:
                type: object
                description: The leader.
                required:
                - id
                - pod
                properties:
                  id:
                    type: integer
                  pod:
                    type: string
                  zone:
                    type: string
                  since:
                    type: string
              members:
                type: array
                maxItems: 32
                x-kubernetes-list-map-keys:
                - id
                x-kubernetes-list-type: map
                items:
                  type: object
                  description: A member and its pod.
                  required:
                  - id
                  - pod
                  - role
                  - state
                  properties:
                    id:
                      type: integer
                    pod:
                      type: string
                    zone:
                      type: string
                    role:
                      type: string
                      enum:
                      - leader
                      - follower
                      - learner
                      - outgoing
                    state:
                      type: string
                      enum:
                      - Joining
                      - Healthy
                      - Lagging
                      - Unreachable
                      - VolumeLost
                      - Retiring
                    version:
                      type: string
                    matchIndex:
                      type: integer
                      description: Last log entry that it is known to have on its disk.
                    lag:
                      type: integer
                      description: Number of committed entries that it does not have yet.
                    clients:
                      type: integer
                    revision:
                      type: string
                      description: Revision of the pod template that its pod was created from.
                    incarnation:
                      type: string
                      description: Random id of its disk. A new or emptied disk has another one.
                    lastSeen:
                      type: string
                      description: When the leader last heard from it. Not set while it answers.
              zones:
                type: array
                maxItems: 32
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
                items:
                  type: object
                  description: A zone, and what happens if it fails.
                  required:
                  - canLose
                  - name
                  - voters
                  properties:
                    name:
                      type: string
                    voters:
                      type: integer
                    canLose:
                      type: boolean
                      description: Whether a majority remains if the whole zone fails.
              plan:
                type: object
                description: The operator's next step, or what it waits for.
                required:
                - message
                - reason
                properties:
                  action:
                    type: string
                    description: The next step. Not set if there is nothing to do, or if the step has
                      to wait.
                  target:
                    type: string
                  reason:
                    type: string
                  message:
                    type: string
                  blockedBy:
                    type: array
                    x-kubernetes-list-type: atomic
                    items:
                      type: string
                  since:
                    type: string
                    description: Since when this is the plan.
              retiredVolumes:
                type: array
                maxItems: 256
                x-kubernetes-list-map-keys:
                - claim
                x-kubernetes-list-type: map
                items:
                  type: object
                  description: A volume whose member was removed.
                  required:
                  - claim
                  properties:
                    claim:
                      type: string
                    memberId:
                      type: integer
                    retiredAt:
                      type: string
                    deleteAfter:
                      type: string
              lastBackup:
                type: object
                description: The newest backup that succeeded.
                required:
                - name
                properties:
                  name:
                    type: string
                  at:
                    type: string
                  index:
                    type: integer
              recovery:
                type: object
                description: 'Forced recoveries: the last one, and what a new one would do.'
                properties:
                  observedEpoch:
                    type: integer
                    description: Last epoch of spec.recovery.forceQuorum that is finished. An epoch that
                      was set while there was a leader counts as finished.
                  order:
                    type: string
                    description: The last recovery that was started, as `<epoch>@<address of the survivor>`.
                      It keeps disks of the old ensemble from being used again.
                  proposedSurvivor:
                    type: string
                  evidence:
                    type: array
                    maxItems: 32
                    x-kubernetes-list-type: atomic
                    items:
                      type: object
                      description: What is known of a member's data while the quorum is lost.
                      required:
                      - pod
                      properties:
                        pod:
                          type: string
                        memberId:
                          type: integer
                        term:
                          type: integer
                        lastIndex:
                          type: integer
                        reachable:
                          type: boolean
              endpoints:
                type: object
                description: Where clients connect.
                properties:
                  client:
                    type: string
                  clientTls:
                    type: string
                  members:
                    type: array
                    maxItems: 32
                    description: Address of each member, for clients that need a list.
                    x-kubernetes-list-type: atomic
                    items:
                      type: string
              requests:
                type: array
                maxItems: 16
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
                items:
                  type: object
                  description: Result of a request that was made by an annotation.
                  required:
                  - name
                  - outcome
                  - token
                  properties:
                    name:
                      type: string
                      description: The annotation without its prefix.
                    token:
                      type: string
                    outcome:
                      type: string
                    at:
                      type: string
              conditions:
                type: array
                maxItems: 32
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
                items:
                  type: object
                  description: A condition in the form that Kubernetes uses.
                  required:
                  - lastTransitionTime
                  - reason
                  - status
                  - type
                  properties:
                    type:
                      type: string
                      maxLength: 316
                    status:
                      type: string
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                    reason:
                      type: string
                      maxLength: 1024
                    message:
                      type: string
                      maxLength: 32768
                    lastTransitionTime:
                      type: string
                      format: date-time
                    observedGeneration:
                      type: integer
                      minimum: 0
        x-kubernetes-validations:
        - rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$') && size(self.metadata.name)
            <= 40
          message: 'the name of a cluster must begin with a letter, contain only small letters, digits
            and dashes, and have at most 40 characters: it becomes part of the names of pods and Services'
        - rule: '!self.metadata.name.endsWith(''-members'')'
          message: the name of a cluster cannot end in -members, because the operator creates a Service
            with this ending
        - rule: self.spec.placement.zones.all(z, size(self.metadata.name) + size(z) <= 51)
          message: 'the names of the cluster and a zone may have at most 51 characters together: both
            become part of the names of pods'
          fieldPath: .spec.placement.zones
        - rule: '!has(self.status) || !has(self.status.clusterId) || (!has(self.spec.storage.data) ||
            !has(oldSelf.spec.storage.data) || (quantity(self.spec.storage.data.size).compareTo(quantity(oldSelf.spec.storage.data.size))
            >= 0))'
          message: volumes can only grow, because Kubernetes cannot make a volume smaller. To get smaller
            volumes, back up the cluster and restore it into a new one
          fieldPath: .spec.storage.data.size
        - rule: '!has(self.status) || !has(self.status.clusterId) || (!has(self.spec.storage.log) || !has(oldSelf.spec.storage.log)
            || (quantity(self.spec.storage.log.size).compareTo(quantity(oldSelf.spec.storage.log.size))
            >= 0))'
          message: volumes can only grow, because Kubernetes cannot make a volume smaller. To get smaller
            volumes, back up the cluster and restore it into a new one
          fieldPath: .spec.storage.log.size
        - rule: '!has(self.status) || !has(self.status.clusterId) || (has(self.spec.storage.log) == has(oldSelf.spec.storage.log))'
          message: 'cannot be added or removed after the bootstrap: a log does not move between volumes.
            To change it, back up the cluster and restore it into a new one'
          fieldPath: .spec.storage.log
        - rule: '!has(self.status) || !has(self.status.clusterId) || (has(self.spec.bootstrap.restore)
            == has(oldSelf.spec.bootstrap.restore) && (!has(self.spec.bootstrap.restore) || self.spec.bootstrap.restore
            == oldSelf.spec.bootstrap.restore))'
          message: 'cannot be changed after the bootstrap: a backup is restored only when a cluster is
            created. To restore it now, create a new RaftKeeperCluster'
          fieldPath: .spec.bootstrap
        - rule: '!has(self.status) || !has(self.status.clusterId) || (!has(self.spec.version) || !has(oldSelf.spec.version)
            || ((int(self.spec.version.split(''.'')[0]) == int(oldSelf.spec.version.split(''.'')[0]) &&
            int(self.spec.version.split(''.'')[1]) - int(oldSelf.spec.version.split(''.'')[1]) <= 1 &&
            int(oldSelf.spec.version.split(''.'')[1]) - int(self.spec.version.split(''.'')[1]) <= 1) ||
            (!(int(self.spec.version.split(''.'')[0]) == int(oldSelf.spec.version.split(''.'')[0])) &&
            int(self.spec.version.split(''.'')[0]) - int(oldSelf.spec.version.split(''.'')[0]) <= 1 &&
            int(oldSelf.spec.version.split(''.'')[0]) - int(self.spec.version.split(''.'')[0]) <= 1)))'
          message: 'the version can change by one minor version at a time, for instance from 1.2 to 1.3:
            members of both versions have to work together during the upgrade'
          fieldPath: .spec.version
        - rule: '!has(self.status) || !has(self.status.clusterId) || (!(self.spec.hibernate && oldSelf.spec.hibernate)
            || self.spec.replicas == oldSelf.spec.replicas)'
          message: 'cannot be changed while the cluster is hibernated: set hibernate to false first'
          fieldPath: .spec.replicas
        - rule: '!has(self.status) || !has(self.status.clusterId) || (has(self.spec.tls.peer.secretName)
            == has(oldSelf.spec.tls.peer.secretName) && (!has(self.spec.tls.peer.secretName) || self.spec.tls.peer.secretName
            == oldSelf.spec.tls.peer.secretName) && has(self.spec.tls.peer.issuerRef) == has(oldSelf.spec.tls.peer.issuerRef)
            && (!has(self.spec.tls.peer.issuerRef) || self.spec.tls.peer.issuerRef == oldSelf.spec.tls.peer.issuerRef))'
          message: 'cannot be changed after the bootstrap: members with the new CA and members with the
            old one would not trust each other. With secretName you can replace the CA by changing that
            Secret: put both CAs into ca.crt, some minutes later replace the certificate, and some minutes
            later remove the old CA from ca.crt. Otherwise back up the cluster and restore it into a new
            one'
          fieldPath: .spec.tls.peer
    subresources:
      status: {}
      scale:
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.voters
        labelSelectorPath: .status.selector
    additionalPrinterColumns:
    - name: Ready
      type: string
      jsonPath: .status.ready
    - name: Voters
      type: integer
      jsonPath: .status.voters
    - name: Leader
      type: string
      jsonPath: .status.leader.pod
    - name: Version
      type: string
      jsonPath: .status.version
    - name: Zones
      type: string
      jsonPath: .status.zonesSummary
    - name: Phase
      type: string
      jsonPath: .status.phase
    - name: Plan
      type: string
      jsonPath: .status.plan.message
      priority: 1
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
