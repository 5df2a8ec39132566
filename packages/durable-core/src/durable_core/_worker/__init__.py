"""Takes workflows from a queue, runs their passes, and acknowledges them."""
