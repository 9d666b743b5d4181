"""Runs Raft cores one command at a time, for the transcripts in node/tests/scenarios."""
