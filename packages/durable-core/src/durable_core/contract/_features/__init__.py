"""Level 2: what flow's features need. Without one, a feature or a safeguard is missing."""
