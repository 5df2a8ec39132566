"""The marker that `_repeats` writes and reads. A fork does not copy it."""

LOGGED = "life:repeats:"
"""Followed by a number: how often each new text was logged, by its digest."""
