"""The markers that `start_next` writes before a run begins. A fork copies none of them."""

RESERVATION = "life:reserved"
"""Holds the random text with which `start_next` has reserved a run's id, as its counter does."""
STARTER = "life:starter"
"""Holds a random text. Of several callers of `start_next`, the first writer started the run."""
