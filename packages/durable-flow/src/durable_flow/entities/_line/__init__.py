"""The line of a key: gives each message and timer its turn, one at a time. Begin at `lines`."""
