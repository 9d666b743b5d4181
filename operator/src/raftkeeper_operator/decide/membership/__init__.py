"""Rules that add, promote, replace and remove members."""
