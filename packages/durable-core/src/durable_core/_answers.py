"""Checks an answer against what the workflow waits for, before it is written.

Clauses: [RUN-ANSWER] [RUN-ANSWER-FIELDS]
"""

from durable_core._plain_form import plain
from durable_core._values.notes import without_notes
from durable_core._values.shape_checks import problems
from durable_core._values.wait_types import as_choice, split_type
from durable_core.contract import Listed
from durable_core.errors import NotAsked, NotEncodable, shortened

_MOST_PROBLEMS = 5


def check_answer(listed: Listed | None, key: str, value: object) -> None:
    """Refuses a value that a wait of the workflow could not read.

    Without a wait under the key, any value passes.

    Raises: `NotAsked`, `NotEncodable`.
    """
    if listed is None or listed.state in ("finished", "failed"):
        return
    for wait in listed.waiting:
        if (wait.kind, wait.key) != ("value", key):
            continue
        plain_types, shape = split_type(wait.type)
        given = _plain_answer(listed.workflow, key, value)
        if not _has_type(given, plain_types):
            raise NotAsked(
                listed.workflow, key, listed.state, (key,), plain_types, shortened(value)
            )
        if shape is not None and (found := problems(shape, given)):
            problem = "; ".join(map(str, found[:_MOST_PROBLEMS]))
            raise NotAsked(
                listed.workflow, key, listed.state, (key,), plain_types, shortened(value), problem
            )


def _plain_answer(workflow: str, key: str, value: object) -> object:
    try:
        return without_notes(plain(value))
    except NotEncodable as refused:
        raise NotEncodable(refused.reason, workflow, key) from None


def _has_type(given: object, wanted: str) -> bool:
    forms = {"", type(given).__name__, as_choice(given)}
    if type(given) is int:  # many write 1 for 1.0, and JavaScript always does
        forms |= {"float", f"{given}.0"}
    return not forms.isdisjoint(wanted.split("|"))
