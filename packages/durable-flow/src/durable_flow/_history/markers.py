"""The markers that only their own writer reads. A fork copies none of them."""

LOGGED = "life:repeats:"
"""Followed by a number: how often each new text was logged, by its digest. See `logs`."""
