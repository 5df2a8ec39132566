"""The markers of transaction commits that the store never confirmed. [RUN-TRANSACT-DECIDED]

Each holds the exception that the step has yet to raise. A marker with `None` follows once a pass
has raised it.
"""

from durable_core.contract import Value
from durable_core.engines.records import History, count_numbered

UNANSWERED = "life:commit:"  # followed by a number and the name of the step


class Unanswered(Value):
    """A commit that the store never confirmed, and that may or may not have taken effect.

    Attributes:
        token: The fencing token under which the commit was sent.
        form: The exception, as `form_of_exception` has stored it.
    """

    token: int
    form: object

    def as_record(self) -> dict[str, object]:
        """Returns the value to record under `next_unanswered_key`."""
        return {"token": self.token, "raised": self.form}


def next_unanswered_key(records: History, step: str) -> str:
    """Returns the key of a step's next marker."""
    count = count_numbered(records, UNANSWERED, f":{step}")
    return f"{UNANSWERED}{count + 1}:{step}"


def pending_unanswered(records: History, step: str) -> Unanswered | None:
    """Returns the last commit of a step, if its exception is yet to be raised."""
    count = count_numbered(records, UNANSWERED, f":{step}")
    match records[f"{UNANSWERED}{count}:{step}"] if count else None:
        case {"token": int(token), "raised": object() as form}:
            return Unanswered(token, form)
        case _:
            return None
