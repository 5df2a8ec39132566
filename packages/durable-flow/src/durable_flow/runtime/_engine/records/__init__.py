"""The records of a workflow, as known to one pass, and the pass's additions."""
