"""The markers that a step writes before it runs, if a lost attempt must not go unnoticed.

An `at_most_once` step has `start:<step>`, which a fork copies with the step's end. A step with
`count_lost` has `life:attempt:<n>:<step>` for each attempt, which no fork copies.
`durable_flow.runtime._engine.steps.attempt` writes both. [RUN-STEP-LOST]
"""

from collections.abc import Mapping

from durable_core import keys
from durable_core.engines.records import History, attempt_count, failure_key
from durable_flow.runtime.history._records import format_1_keys

LOST: Mapping[str, object] = {"lost": True}


def begun_key(records: History, step: str) -> str:
    """Returns the key of the marker which says that a step's current attempt has begun.

    The number in the key rises with each failed attempt and each retry of the workflow. So the key
    already has a record only if the previous attempt was lost, as in a crash.
    """
    return f"{keys.ATTEMPT}{attempt_count(records, step) + 1}:{step}"


def read_begun_key(key: str) -> tuple[str, int]:
    """Returns the step in a `begun_key`, and the attempt's position among its `again:` records."""
    position, _, step = key.removeprefix(keys.ATTEMPT).partition(":")
    return step, int(position)


def counted_steps(records: History) -> set[str]:
    """Returns the steps of which an attempt with `count_lost` has begun."""
    return {read_begun_key(key)[0] for key in records if key.startswith(keys.ATTEMPT)}


def unfinished_counted_steps(records: History) -> set[str]:
    """Returns the `counted_steps` that have neither a result nor a `failed:` record."""
    return {
        step
        for step in counted_steps(records)
        if step not in records and keys.FAILED + step not in records
    }


def start_marker(token: int, result_type: str) -> dict[str, object]:
    """Returns the value of `start:`. The token makes it differ from that of any other pass."""
    return {"pass": token, "returns": result_type}


def attempt_marker(result_type: str) -> dict[str, object]:
    """Returns the value to record under `begun_key`."""
    return {"returns": result_type}


def noted_result_type(records: History, step: str) -> str:
    """Returns the result type in a step's last start marker, as in `Wait.type`, or else ""."""
    marker = records[keys.START + step] if keys.START + step in records else None
    for key in records:
        if key.startswith(keys.ATTEMPT) and read_begun_key(key)[0] == step:
            marker = records[key]
    match marker:
        case {"returns": str(result_type)}:
            return result_type
        case _:  # there is no marker, or it holds only a fencing token
            return ""


def unsettled_starts(records: History) -> dict[str, str]:
    """Returns the key of the marker of each `at_most_once` step whose outcome is unknown."""
    plain_names = format_1_keys(records)
    markers = (key for key in records if key.startswith(keys.START) and key not in plain_names)
    by_step = {keys.call_of(key): key for key in markers}
    return {step: key for step, key in by_step.items() if is_outcome_unknown(records, step)}


def is_lost(record: object) -> bool:
    """Returns whether an `again:` record is that of an attempt whose worker was lost."""
    return isinstance(record, dict) and "lost" in record


def is_outcome_unknown(records: History, step: str) -> bool:
    """Returns whether an `at_most_once` step has begun, and has neither result nor failure."""
    has_begun = keys.START + step in records
    return has_begun and step not in records and failure_key(records, step) is None
