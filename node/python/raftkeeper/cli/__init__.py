"""The `raftkeeper` command line: argument parsing and output. No other package may import it."""
