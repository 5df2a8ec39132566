"""Where a history can be cut to simulate a crash, and which records then remain."""

from collections.abc import Mapping

from durable_flow.runtime.history.reader import Event, Reader

_ENDS = ("returned", "failed")


def inside_at_most_once(records: Mapping[str, object]) -> set[int]:
    """Returns the numbers of records after which an `at_most_once` step has begun and not ended.

    A crash there leaves its outcome unknown, as it should.
    """
    found: set[int] = set()
    begun: set[str] = set()
    for count, event in enumerate(map(Reader(records).event, records), 1):
        if event is not None and (event.kind, event.what) == ("step", "began"):
            begun.add(event.call)
        elif event is not None and event.what in _ENDS:
            begun.discard(event.call)
        if begun:
            found.add(count)
    return found


def without_lost_attempts(records: Mapping[str, object]) -> list[tuple[str, object]]:
    """Returns the records as if no attempt with `count_lost` were running.

    A crash would fail such an attempt, and the workflow would rightly end in another way.
    """
    events = list(Reader(records).events())
    ended = {event.call for event in events if event.what in _ENDS}
    running: dict[tuple[str, int], str] = {}
    for event in events:
        if event.what == "attempt began" and event.call not in ended:
            running[event.call, event.position] = event.key
        elif event.what in ("attempt failed", "reopened"):
            running.pop((event.call, event.position), None)
    lost = set(running.values())
    return [(key, value) for key, value in records.items() if key not in lost]


def names_before(records: Mapping[str, object], cut: int) -> list[str]:
    """Returns the first `cut` record keys, each as its call's name if a replay must make that call.

    A replay need not make a call that has only a failure, an attempt or a timeout.
    """
    reader = Reader(records)
    names: list[str] = []
    for key in list(records)[:cut]:
        match reader.event(key):
            case Event(what="returned") | Event(kind="sleep" | "child", what="began") as event:
                names.append(event.call)
            case _:
                names.append(key)
    return names
