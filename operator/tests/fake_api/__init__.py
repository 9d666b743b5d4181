"""An in-memory Kubernetes API server with apply, preconditions and watches, but no controllers."""
