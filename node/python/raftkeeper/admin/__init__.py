"""Monitoring endpoints (four-letter commands, metrics, health checks) and the admin API.

Apart from `reconfig`, no ZooKeeper client request is handled in this package.

`routing` enforces roles and audits requests. Handlers run on the node's event loop, so they make only bounded calls to
the engine.

To add an endpoint, add a route with its role to `protocol/admin_routes.py`, its models to `protocol/admin_models`, and
a handler here. Unless it is a GET, describe it in `action_text`. Run `make generate`, and list it in
docs/reference/admin-api.md.

To add a problem to `status`, `top`, the console and the alerts, find it in `problems`, and add its runbook page to
`protocol/problems.py`. `client/health.py` has the one rule for health.
"""
