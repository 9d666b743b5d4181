"""Migration as a learner, from real ZooKeeper ensembles."""
