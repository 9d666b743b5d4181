"""Rules that say why a member or the quorum is unavailable, and whether a member may be disrupted."""
