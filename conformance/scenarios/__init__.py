"""The engine and a store together, end to end: the same bodies, values and kills on each store."""
