"""How the runtime cancels, deletes and replays the workflows of keys and their requests."""

from typing import Never

from durable_core import keys
from durable_core.contract import Durable
from durable_core.engines.values import is_dict
from durable_flow.entities._records.forms import Line
from durable_flow.entities._records.roles import WHOLE_REQUEST, ignores_cancel, is_skipped
from durable_flow.entities._request.endings import end_request
from durable_flow.runtime._interface.records import Kind
from durable_flow.runtime.history import History


class _OfEntity(Kind):
    """The rules that a key's workflow and its requests share. [RUN-ENTITY-CANCEL]"""

    screens_cancel = True
    name_of_whole = WHOLE_REQUEST

    def ignores_cancel(self, records: History) -> bool:
        return ignores_cancel(records)

    def why_unfit(self, function: object) -> str | None:
        is_entity = hasattr(function, "_run_line")
        return None if is_entity else "it belongs to an entity, and this function is none"


class _Line(_OfEntity):
    has_passes = False

    def delegate(self, records: History) -> str | None:
        line = Line(records)
        return line.turn["request"] if line.turn is not None and line.report is None else None

    async def delete(self, store: Durable[Never], workflow: str, records: History) -> int:
        # This module loads jobs and workflows. It is imported here because every worker would
        # perform a `lazy import` when it starts.
        from durable_flow.entities._erasing.deleting import delete_key

        return await delete_key(store, workflow)


class _Request(_OfEntity):
    may_skip_cleanup = True  # a request is cancelled only if somebody decides to skip it
    may_return_early = True
    why_calls_are_left = "a step that was renamed, or has become a call of then(), has run again"

    def is_over(self, records: History) -> bool:
        return is_skipped(records)

    def is_result(self, outcome: object) -> bool:
        return not (is_dict(outcome) and list(outcome) == ["refused"])

    async def delete(self, store: Durable[Never], workflow: str, records: History) -> None:
        if keys.OUTCOME not in records:
            await end_request(store, workflow, records)


KINDS = {"line": _Line(), "request": _Request()}
