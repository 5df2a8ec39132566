"""A request calls the entity's function once, and reports to its key. Begin at `request`."""
