"""What the code runs on: the event loop, the compiler, and the versions that it reports."""
