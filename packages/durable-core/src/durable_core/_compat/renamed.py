"""The first release's names for the methods of a scheduler and for states, each with the current
one.
"""

from durable_core.contract import State

SCHEDULER_METHODS = {
    "make_ready": "make_due",
    "next_ready": "next_delivery",
    "bury": "give_up",
    "buried": "given_up",
}
STATES: dict[str, State] = {"ready": "due", "blocked": "waiting", "buried": "failed"}
