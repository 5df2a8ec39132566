"""Checks an answer against what the workflow waits for, before it is written. [RUN-ANSWER-FIELDS]

[RUN-ANSWER] A value that the workflow does not wait for is refused, and nothing changes. So is one
    of another type than the workflow asks for, as far as the store shows what that is. An answer
    that may arrive before the wait begins needs `signal`.
"""

from durable_core._values.notes import without_notes
from durable_core._values.plain_form import plain
from durable_core._values.redaction import redacted, safe_cause
from durable_core._values.rounding import would_round
from durable_core._values.shape_checks import problems
from durable_core._values.shapes import Shape
from durable_core._values.wait_types import as_choice, split_type
from durable_core.contract import Listed
from durable_core.errors import NotAsked, NotEncodable, shortened

_MAX_PROBLEMS = 5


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
        problem = ""
        if _has_type(given, plain_types):
            if shape is None and would_round(given) and not _takes_int(given, plain_types):
                shape = Shape(type="float")
            found = () if shape is None else problems(shape, given)
            if not found:
                continue
            problem = "; ".join(map(str, found[:_MAX_PROBLEMS]))
        shown = shortened(value)
        raise NotAsked(listed.workflow, key, listed.state, (key,), plain_types, shown, problem)


def _plain_answer(workflow: str, key: str, value: object) -> object:
    try:
        return without_notes(plain(value))
    except NotEncodable as refused:
        raise NotEncodable(refused.reason, workflow, key) from None
    except Exception as refused:  # of a model's serializer
        reason, cause = redacted(refused, value), safe_cause(refused, value)
    # outside the handler: the error that was caught may quote the value
    raise NotEncodable(reason, workflow, key) from cause


def _has_type(given: object, wanted: str) -> bool:
    forms = {"", type(given).__name__, as_choice(given)}
    if type(given) is int:  # many write 1 for 1.0, and JavaScript always does
        forms |= {"float", f"{given}.0"}
    return not forms.isdisjoint(wanted.split("|"))


def _takes_int(given: object, wanted: str) -> bool:
    return not {"", "int", as_choice(given)}.isdisjoint(wanted.split("|"))
