"""Third-party applications that the end-to-end tests run in pods."""
