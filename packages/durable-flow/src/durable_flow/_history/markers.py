"""The markers that only their own writer reads. A fork copies none of them."""

LOGGED = "life:repeats:"
"""Followed by a number: how often each new text was logged, by its digest. See `_repeats`."""
RESERVATION = "life:reserved"
"""A random text with which `start_next` has reserved the id of a run. Its counter has the same."""
STARTER = "life:starter"
"""A random text, whose first writer is the caller of `start_next` that has started the run."""
