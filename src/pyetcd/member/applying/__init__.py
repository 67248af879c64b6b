"""What a committed entry does to the replicated state."""
