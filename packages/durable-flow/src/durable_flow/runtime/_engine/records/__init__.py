"""A pass's view of the workflow's records, and the code that adds records."""
