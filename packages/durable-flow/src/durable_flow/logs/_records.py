"""The marker that `_repeats` writes and reads. A fork does not copy it."""

LOGGED = "life:repeats:"
"""The prefix of the numbered records that count how often each text was logged, by its digest."""
