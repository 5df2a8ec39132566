"""`FakeRequest`: the request for a unit test of an entity with `steps=False`."""

from copy import deepcopy
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import cast

from durable_core import keys
from durable_flow.entities._current import CurrentRequest
from durable_flow.entities._records.forms import Call, RequestInput, line_id
from durable_flow.entities._request.draft import RequestNotes
from durable_flow.workflows import Key
from durable_flow.workflows._keys import id_of

_NAME = "test"


class FakeRequest(CurrentRequest):
    """A request with which a unit test calls an entity that has `steps=False`, without a store.

    Its `then` checks each call as usual, and only notes it. The state is your own object, so it
    keeps the changes of a function that raises, which a worker would drop.

    Args:
        key: The key of the entity.
        once: The `once=` of the message.
        now: The present. By default `arrived_at`, or else the time of this call.
        arrived_at: When the message has arrived, or the timer was due. By default `now`.
        is_timer: Whether the message is that of a timer, which may pass `erase=True`.

    Attributes:
        calls: For each call of `then`, the target and copies of the positional and the keyword
            arguments.

    Example:
        ```python
        request, state = FakeRequest(key=7), Account(balance=500)
        assert account(request, -200, state)
        assert state.balance == 300
        assert request.calls == [(pay_out, ("7", 200), {})]
        ```
    """

    def __init__(
        self,
        key: Key = "key",
        *,
        once: Key = "once",
        now: datetime | None = None,
        arrived_at: datetime | None = None,
        is_timer: bool = False,
    ) -> None:
        now = now or arrived_at or datetime.now(UTC)  # noqa: TID251 - there is no store
        now = keys.check_moment(now, "now")
        arrived_at = keys.check_moment(arrived_at or now, "arrived_at")
        given = RequestInput(ticket="", at=arrived_at.isoformat(), saved=None)
        if is_timer:
            given["timer"] = ""
        workflow = f"{line_id(_NAME, _text_of(key))}/{_text_of(once)}"
        super().__init__(cast("RequestNotes", _NoRecords(workflow, given)), arrived_at, None)
        self._now = now
        self.calls: list[tuple[object, tuple[object, ...], dict[str, object]]] = []

    @property
    def ends_entity(self) -> bool:
        """Whether the function has called `end_entity`."""
        return self._ends_entity

    def _add_call(
        self, call: Call, target: object, args: tuple[object, ...], kwargs: dict[str, object], /
    ) -> None:
        self._calls.append(call)
        self.calls.append((target, deepcopy(args), deepcopy(kwargs)))


class _NoRecords(dict[str, object]):
    """Has the few members of `RequestNotes` that a `CurrentRequest` reads."""

    def __init__(self, workflow: str, given: RequestInput) -> None:
        super().__init__({keys.INPUT: given})
        self.workflow = workflow
        self.claim = SimpleNamespace(store=None)


def _text_of(key: Key) -> str:
    return id_of(_NAME, key).partition("/")[2]
