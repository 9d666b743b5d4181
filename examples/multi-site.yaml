# One of three sites of an ensemble that survives the loss of any datacenter. Apply it in each of the three
# Kubernetes clusters, and change only localSite. docs/operating/multi-site.md explains the DNS names and
# the two Secrets.
apiVersion: raftkeeper.io/v1beta1
kind: RaftKeeperCluster
metadata:
  name: zoo
spec:
  # The number of voters at this site.
  replicas: 1
  multiSite:
    localSite: east
    # The same list in the same order at every site. The first site creates the ensemble.
    sites:
      - {name: east, domain: zoo.east.example.com}
      - {name: west, domain: zoo.west.example.com}
      - {name: north, domain: zoo.north.example.com}
    credentialsSecret: zoo-credentials
  tls:
    peer:
      secretName: zoo-peers
  placement:
    # Keep the leader at the site whose clients write the most.
    leaderZones: [west]
  raft:
    # Ten round trips between the sites. The default is enough for up to 100 ms.
    electionTimeout: 1s
