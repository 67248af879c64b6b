"""What a committed entry does to the replicated state.

Start at `state`, which changes it. `apply` passes each result to the client that waits for it.
"""
