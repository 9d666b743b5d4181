"""Benchmarks with the shape and size of the largest published tree (`make bench NAME=trees`)."""
