"""What a call must pass before its service sees it: permissions, rate limits and leadership."""
