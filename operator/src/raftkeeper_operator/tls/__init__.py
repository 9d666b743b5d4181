"""Pure functions for the per-cluster CA and the certificates that it issues."""
