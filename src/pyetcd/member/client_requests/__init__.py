"""The way of a client's read or write: who asks, whether it is admitted, and how it waits."""
