"""The calls of `Filer`: see `migrations/0017_filing.sql`."""

import json
from collections.abc import Mapping, Sequence
from datetime import datetime

import psycopg

from durable_core.backend import filing
from durable_core.backend.footing import Footing
from durable_core.contract import Pass, Wait
from durable_core.keys import INPUT, LIFE, check_after, check_moment
from durable_postgres import _sql
from durable_postgres._checkpointer import PostgresCheckpointer
from durable_postgres._marks import marks_as_json, raise_if_fenced
from durable_postgres._statements import Call
from durable_postgres._wakeups import waits_as_json

_MOST = 120_000_000  # characters of JSON in one call: a jsonb holds 256 MB


class Filing:
    """Adds a pass's records together with workflows that have finished."""

    def __init__(self, checkpointer: PostgresCheckpointer) -> None:
        self._connections = checkpointer.connections
        self._coding = checkpointer.coding
        self._footings = checkpointer.footings
        self._notifier = checkpointer.bell

    async def file(
        self,
        holder: Pass,
        records: Mapping[str, object],
        finished: Mapping[str, Mapping[str, object]],
    ) -> bool:
        """Implements `Filer.file`. [FIL-ATOMIC] [FIL-VALID]"""
        own = filing.encode_records(holder.workflow, records, self._encoded)
        if (batch := self._as_json(holder.workflow, own, finished)) is None:
            return False
        footing = self._footings.of(holder)
        named = tuple(footing.marks)
        params = holder.workflow, holder.token, *batch, marks_as_json(named)
        (is_filed,) = await self._call(footing, _sql.FILE, params)
        if is_filed:
            footing.wrote(list(own)[-1], named)
            self._announce(finished)
        return bool(is_filed)

    async def file_and_restart(
        self,
        holder: Pass,
        delivery: tuple[str, int],
        value: object,
        records: Mapping[str, object],
        finished: Mapping[str, Mapping[str, object]],
        due: datetime | None,
        after: str | None,
        waiting: Sequence[Wait],
    ) -> bool:
        """Implements `Filer.file_and_restart`. `delivery` is a queue and a receipt.

        Clauses: [FIL-RESTART]
        """
        workflow = holder.workflow
        own = {
            INPUT: self._encoded(workflow, INPUT, value),
            LIFE: self._encoded(workflow, LIFE, holder.token),
            **filing.encode_records(workflow, records, self._encoded, allow_empty=True),
        }
        at = None if due is None else check_moment(due, "due")
        end = check_after(after), at, waits_as_json(waiting)
        if (batch := self._as_json(workflow, own, finished)) is None:
            return False
        footing = self._footings.of(holder)
        params = workflow, holder.token, *delivery, *batch, *end, marks_as_json(footing.marks)
        is_filed, again = await self._call(footing, _sql.FILE_AND_RESTART, params)
        if is_filed:
            self._footings.end(holder)
            self._announce(finished)
        if again:
            self._notifier.woken((workflow,))
        return bool(is_filed)

    def _encoded(self, workflow: str, key: str, value: object) -> str:
        return self._coding.encode(workflow, key, value)[0]

    def _as_json(
        self, workflow: str, own: Mapping[str, str], finished: Mapping[str, Mapping[str, object]]
    ) -> tuple[str, str] | None:
        """Returns the arguments `records` and `finished`, or `None` to decline. [FIL-ABLE]"""
        others = filing.encode_finished(workflow, finished, self._encoded)
        rows = [
            (other, position, *record)
            for other in sorted(others)  # sorted, so that two calls take locks in one order
            for position, record in enumerate(others[other].items(), 1)
        ]
        batch = json.dumps(list(own.items())), json.dumps(rows)
        self._connections.home.check()
        return batch if self._connections.can_file and sum(map(len, batch)) <= _MOST else None

    async def _call(self, footing: Footing, statement: str, params: Call) -> Sequence[object]:
        try:
            (row,) = await self._connections.call(statement, params)
        except psycopg.Error as error:
            raise_if_fenced(error.sqlstate, footing, None)
            raise
        return row

    def _announce(self, finished: Mapping[str, object]) -> None:
        for workflow in finished:
            self._notifier.ended(workflow)
