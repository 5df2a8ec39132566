"""How cost grows with work, at a size N and at 10 N."""
