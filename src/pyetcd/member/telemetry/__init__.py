"""A member's metrics and log lines. Nothing here decides anything."""
