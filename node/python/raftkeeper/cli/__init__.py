"""The `raftkeeper` command line: argument parsing and output. No other package may import it.

The one exception to that scope is `server`, which assembles and starts a node.

To add a znode command, write one function in `znodes`, the table that the subcommands, `shell` and `zkCli.sh` share. To
make it a subcommand too, give it examples and list it in `app`.

To add another command:

- Take its options from `connection` (`Connection` or `Credentials`) for the client port, and from `admin_options` for
  the admin port.
- Get a session from `connected` in `client/session.py`, or from its blocking wrapper `client/znodes`. Call the admin
  API with `client/admin.py`, and find members with `diagnostics`.
- Parse addresses, ACLs and paths with `protocol`, and durations and sizes with `durations`.
- Walk a tree in sorted order with `client/znodes/subtree.py`, or concurrently with `transfer/walk.py`.
- Add a row to `node/tests/integration/test_hardened_ensemble.py`.
"""
