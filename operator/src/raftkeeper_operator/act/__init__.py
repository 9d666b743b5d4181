"""Execution of actions. Each handler checks its action's precondition and is idempotent."""
