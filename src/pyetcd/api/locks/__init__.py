"""The Lock and Election services, and the queue that they share."""
