"""Checks an answer against what the workflow waits for, before it is written. [RUN-ANSWER]"""

from durable_core._plain_form import plain
from durable_core.contract import Listed
from durable_core.errors import NotAsked, shortened
from durable_core.parsing import as_choice


def check_answer(listed: Listed | None, key: str, value: object) -> None:
    """Refuses a value that a wait of the workflow could not read. Without a wait under the key, any value passes.

    Raises: `NotAsked`, `NotEncodable`.
    """
    if listed is None or listed.state in ("finished", "failed"):
        return
    for wait in listed.waiting:
        if (wait.kind, wait.key) == ("value", key) and not _has_type(value, wait.type):
            raise NotAsked(listed.workflow, key, listed.state, (key,), wait.type, shortened(value))


def _has_type(value: object, wanted: str) -> bool:
    given = plain(value)
    forms = {"", type(given).__name__, as_choice(given)}
    if type(given) is int:  # many write 1 for 1.0, and JavaScript always does
        forms |= {"float", f"{given}.0"}
    return not forms.isdisjoint(wanted.split("|"))
