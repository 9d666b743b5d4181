"""Migration from other servers: offline conversion, live copy and configuration translation."""
