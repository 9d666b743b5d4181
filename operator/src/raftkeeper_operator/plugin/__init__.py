"""The `kubectl raftkeeper` plugin.

The plugin works only through the custom resources, with the user's own permissions: it reads the
status, sets annotations and creates backups. The operator must not import it.
"""
