"""Records histories with the code that is installed, which `release` makes the release's."""

import inspect
from collections.abc import Callable
from contextlib import ExitStack
from functools import wraps
from pathlib import Path
from typing import Any
from unittest import mock

from conformance.compatibility.histories import corpus, snapshots
from conformance.compatibility.histories.corpus import History, Stop
from conformance.compatibility.histories.layers import scripts_of
from conformance.compatibility.histories.script import Script
from conformance.compatibility.histories.stage import Stage, play
from durable_conformance.memory import MemoryCheckpointer, MemoryDurable, MemoryScheduler


class Stops:
    """Looks before and after each store call, and keeps a stop whenever something has changed.

    So there is a stop after each write, and one between an effect and its record.
    """

    def __init__(self) -> None:
        self.found: list[Stop] = []
        self._last: object = None

    def watch(self, stage: Stage) -> None:
        self._stage = stage

    def look(self) -> None:
        stage = self._stage
        if not stage.is_live:
            return
        rows, outside = snapshots.take(stage.memory), stage.outside.save()
        state = snapshots.without_heartbeats(rows), outside
        if state != self._last:
            self._last = state
            store = [snapshots.to_json(row) for row in rows]
            self.found.append(Stop(stage.seconds, list(stage.moves), store, outside))

    def around(self, method: Callable[..., Any]) -> Callable[..., Any]:
        @wraps(method)
        async def watched(*args: Any, **options: Any) -> Any:
            self.look()
            value = await method(*args, **options)
            self.look()
            return value

        return watched


def record(script: Script) -> History:
    """Runs a script once to find its stops, and then goes on from each."""
    stops = Stops()
    with ExitStack() as patches:
        for part in (MemoryDurable, MemoryCheckpointer, MemoryScheduler):
            for name, method in inspect.getmembers(part, inspect.iscoroutinefunction):
                if not name.startswith("_"):
                    patches.enter_context(mock.patch.object(part, name, stops.around(method)))
        play(script, Stop(), stops.watch)
    return [(stop, play(script, stop)) for stop in stops.found if stop.records]


def write_layer(folder: str, layer: str, *seeds: str) -> None:
    scripts = scripts_of(layer, [int(seed) for seed in seeds])
    histories = {name: record(script) for name, script in scripts.items()}
    corpus.write(corpus.file_of(layer, Path(folder)), histories)
    print(f"{layer}: {len(histories)} scripts, {sum(map(len, histories.values()))} stops")
