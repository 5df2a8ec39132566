"""Level 3: what only makes a store faster. Without one, the other levels do the same work."""
