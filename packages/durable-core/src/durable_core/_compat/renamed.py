"""Maps the first release's names of scheduler methods and of states to the current ones."""

from durable_core.contract import State

SCHEDULER_METHODS = {
    "make_ready": "make_due",
    "next_ready": "next_delivery",
    "bury": "give_up",
    "buried": "given_up",
}
STATES: dict[str, State] = {"ready": "due", "blocked": "waiting", "buried": "failed"}
