"""How the arguments of a call are checked, stored and read back. Begin at `signature`."""
