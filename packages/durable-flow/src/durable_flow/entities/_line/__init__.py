"""The workflow of a key, which runs its messages and timers one at a time. Begin at `lines`."""
