"""A memory store as rows of JSON, and back. It works with the release's kit and with this one.

The kit has no public way to do this. If its classes change, `restore` has to read the old rows.
"""

import copy
import inspect
import re
from collections import defaultdict
from dataclasses import fields, is_dataclass, replace
from datetime import datetime, timedelta
from typing import Any

from durable_conformance.memory import Memory, _slots, _wait_lists
from durable_core import contract

_reference: Any = inspect.getmodule(_slots.Place)  # its name differs between the kits
_records: Any = inspect.getmodule(_reference.Records)
_FOLDER = re.compile(r"/[\w./-]*/(?=\w+\.py\b)")
_MICROSECOND = timedelta(microseconds=1)

Row = tuple[Any, ...]


def take(memory: Memory) -> list[Row]:
    """Returns all that the store holds, as objects that will not change."""
    rows: list[Row] = [("data", copy.deepcopy(memory.data))]
    for workflow, ledger in memory._ledgers.items():
        rows += [("record", workflow, record) for record in ledger.records.since(0)]
        rows.append(("ledger", workflow, replace(ledger, records=None)))
    for name, queue in memory._queues.items():
        rows += [("wakeup", name, workflow, one) for workflow, one in queue.wakeups.items()]
    for name, slots in memory._slots.items():
        rows += [("slot", name, place) for place in slots]
    for name, waiting in memory._wait_lists.items():
        rows += [("waiter", name, replace(one)) for one in waiting.waiters.values()]
    return [*rows, ("counters", memory._token, memory._receipt)]


def without_heartbeats(rows: list[Row]) -> list[Row]:
    """Returns rows that are equal for two stores if only a lease has grown in between."""

    def steady(row: Row) -> Row:
        match row:
            case "ledger", workflow, ledger if ledger.claim:
                claim = replace(ledger.claim, seen=None, until=None)
                return workflow, replace(ledger, claim=claim)
            case "wakeup", queue, workflow, wakeup if wakeup.receipt:
                return queue, workflow, replace(wakeup, due=None, receipt="taken")
        return row

    return [steady(row) for row in rows if row[0] != "counters"]


def restore(memory: Memory, rows: list[Row]) -> None:
    """Fills an empty store."""
    records = defaultdict(_records.Records)
    for row in rows:
        match row:
            case "data", data:
                memory.data.update(data)
            case "record", workflow, record:
                records[workflow] = records[workflow].with_record(record)
            case "ledger", workflow, ledger:
                memory._ledgers[workflow] = replace(ledger, records=records[workflow])
            case "wakeup", queue, workflow, wakeup:
                ahead = memory.see(workflow).ledger.ahead
                memory._queue(queue).put(workflow, wakeup, memory.clock.now(), ahead)
            case "slot", name, place:
                slots = memory._slots.setdefault(name, _slots.Slots())
                before = list(slots)
                slots.replace(before, [*before, place])
            case "waiter", name, waiter:
                waiting = memory._wait_lists.setdefault(name, _wait_lists.WaitQueue())
                waiting.waiters[waiter.workflow] = replace(waiter)
            case "counters", token, receipt:
                memory._token, memory._receipt = token, receipt
            case _:
                raise ValueError(f"an unknown row: {row}")


def to_json(value: Any) -> Any:
    """Leaves the folders of this machine out of tracebacks, and of the lines that records name."""
    match value:
        case str():
            return _FOLDER.sub("", value)
        case tuple():
            return [to_json(item) for item in value]
        case dict():
            return {"dict": value}
        case datetime():
            return {"datetime": value.isoformat()}
        case timedelta():
            return {"timedelta": value // _MICROSECOND}
        case _ if is_dataclass(value):
            members = {one.name: to_json(getattr(value, one.name)) for one in fields(value)}
            return {type(value).__name__: members}
    return value


def from_json(value: Any) -> Any:
    match value:
        case list():
            return tuple(map(from_json, value))
        case {"dict": data}:
            return data
        case {"datetime": text}:
            return datetime.fromisoformat(text)
        case {"timedelta": microseconds}:
            return microseconds * _MICROSECOND
        case dict():
            ((name, members),) = value.items()
            homes = (_records, _reference, _wait_lists, contract)
            kind = next(vars(home)[name] for home in homes if name in vars(home))
            return kind(**{member: from_json(one) for member, one in members.items()})
    return value
