"""The web console: server-rendered pages on top of `raftkeeper.diagnostics` and `raftkeeper.history`.

The console is its own process and reaches nodes only over the network, so that a page can never
delay consensus. docs/operating/console.md is the user guide.

`pages` holds the handlers, and `security` checks every request. Pages have no inline scripts or styles.
`node/build_backend` fetches the browser libraries.
"""
