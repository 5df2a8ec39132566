"""Runs one pass of a workflow: the calls of its `Run`, their records, and how the pass ends."""
