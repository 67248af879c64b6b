"""What a stranded member does with calls. `table` decides, and `new_calls` and `open_calls` carry it out."""
