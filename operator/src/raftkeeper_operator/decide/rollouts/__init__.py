"""Rules that choose the pods' revision, restart the pods, and finish an upgrade."""
