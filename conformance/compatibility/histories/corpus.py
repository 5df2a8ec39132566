"""The recorded histories: one file for each layer, in a folder for each release."""

from __future__ import annotations

import json
import lzma
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

COMMIT = "be014b3b"  # 0.14
FOLDER = Path(__file__).parent / "recorded" / COMMIT
CHECKSUMS = FOLDER / "SHA256SUMS"


@dataclass(frozen=True)
class Stop:
    """All that is left when the worker dies.

    Attributes:
        seconds: Since the start of the script.
        moves: The numbers of the script's moves that have been made.
        store: The rows of `snapshots`, as JSON.
        outside: The rows of `Outside.save`.
    """

    seconds: float = 0
    moves: list[int] = field(default_factory=list)
    store: list[Any] = field(default_factory=list)
    outside: list[Any] = field(default_factory=list)

    @property
    def records(self) -> list[tuple[str, str]]:
        """The workflow and the key of each record."""
        return [(row[1], row[2]["Record"]["key"]) for row in self.store if row[0] == "record"]


@dataclass(frozen=True)
class Ending:
    """What a new worker makes of a stop: how each workflow ends, and the effects since the stop."""

    workflows: list[str]
    effects: list[str]


History = list[tuple[Stop, Ending]]


def file_of(layer: str, folder: Path = FOLDER) -> Path:
    return folder / f"{layer}.json.xz"


def checksums() -> dict[str, str]:
    """Returns the recorded checksums, by the name of the file."""
    lines = CHECKSUMS.read_text().splitlines() if CHECKSUMS.exists() else []
    return {name: digest for digest, name in map(str.split, lines)}


def write(file: Path, histories: dict[str, History]) -> None:
    """Writes each row once, since a stop shares most of them with the one before."""
    rows: dict[str, int] = {}

    def numbers(items: list[Any]) -> list[int]:
        return [rows.setdefault(json.dumps(item), len(rows)) for item in items]

    scripts = {
        name: [
            [stop.seconds, stop.moves, *map(numbers, _parts(stop, ending))]
            for stop, ending in history
        ]
        for name, history in histories.items()
    }
    text = json.dumps({"rows": list(map(json.loads, rows)), "scripts": scripts})
    file.write_bytes(lzma.compress(text.encode()))


def _parts(stop: Stop, ending: Ending) -> list[list[Any]]:
    return [stop.store, stop.outside, ending.workflows, ending.effects]


@cache
def read(layer: str, folder: Path = FOLDER) -> dict[str, History]:
    """Returns the histories of a layer, by the names of their scripts."""
    stored = json.loads(lzma.decompress(file_of(layer, folder).read_bytes()))

    def entry(seconds: float, moves: list[int], *parts: list[int]) -> tuple[Stop, Ending]:
        store, outside, workflows, effects = ([stored["rows"][n] for n in part] for part in parts)
        return Stop(seconds, moves, store, outside), Ending(workflows, effects)

    return {name: [entry(*one) for one in stops] for name, stops in stored["scripts"].items()}
