"""Rules that create, fill, stop and delete a cluster, and maintain its supporting objects."""
