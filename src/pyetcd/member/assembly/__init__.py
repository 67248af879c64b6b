"""The two base classes of `Member`: `building` makes its parts, and `reacting` passes events between them."""
