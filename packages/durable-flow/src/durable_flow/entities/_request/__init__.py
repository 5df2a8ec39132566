"""A request: calls the entity's function once, and reports to the line. Begin at `request`."""
