"""The Kubernetes clusters that the end-to-end tests can run on."""
