"""The path of a write from request to response. See "Life of a write" in ARCHITECTURE.md."""
