"""The markers that `start_next` writes before a run begins. A fork copies none of them."""

RESERVATION = "life:reserved"
"""A random text with which `start_next` has reserved the id of a run. Its counter has the same."""
STARTER = "life:starter"
"""A random text, whose first writer is the caller of `start_next` that has started the run."""
