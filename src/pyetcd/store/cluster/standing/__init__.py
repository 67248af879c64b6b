"""The states of a member's data. `table` says what follows from each, and `errors` which error shows it."""
