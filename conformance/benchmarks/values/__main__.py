"""Measures the CPU time of a value, as a multiple of one round trip through json or pydantic.

The time of a path is that of client, worker and SQLite, less that of the same path with one item.
Each time is the best of the rounds. Temporal and DBOS are measured where they are installed.
"""

import argparse
import asyncio
import gc
import itertools
import logging
import time
import warnings
from collections.abc import Callable
from contextlib import suppress
from importlib import import_module
from importlib.util import find_spec
from statistics import geometric_mean
from tempfile import TemporaryDirectory

import durable_flow
from conformance.benchmarks.tables import format_table
from conformance.benchmarks.values.shapes import SHAPES, Shape
from conformance.benchmarks.values.with_durable import PATHS, measure_paths

type Converters = dict[str, Callable[[object, type[object]], object]]
type Times = dict[str, float]

LEAST_RATIO = 0.25  # noise in the subtraction must not bring a figure near zero
keys = itertools.count()


def installed_peers() -> Converters:
    peers: Converters = {}
    for package, module in ("temporalio", ".with_temporal"), ("dbos", ".with_dbos"):
        if find_spec(package):
            peers |= import_module(module, __package__).CONVERTERS
    return peers


def measure_converters(converters: Converters, shape: Shape, value: object) -> Times:
    """Leaves out a converter that raises, or that changes the value."""
    times: Times = {}
    for name, round_trip in converters.items():
        with suppress(Exception):
            began = time.process_time()
            read = round_trip(value, shape.declared)
            took = time.process_time() - began
            if read == value:
                times[name] = took
    return times


def best_of(rounds: list[Times]) -> Times:
    return {name: min(times[name] for times in rounds) for name in rounds[0]}


async def measure(url: str, shape: Shape, size: int, rounds: int, peers: Converters) -> Times:
    converters: Converters = {"floor": lambda value, _: shape.floor(value), **peers}
    value = shape.value_of(size)
    small: list[Times] = []
    large: list[Times] = []
    async with durable_flow.open(url) as store:
        client = durable_flow.BlockingClient(url)
        await measure_paths(store, client, next(keys), shape.declared, shape.make(2))  # warms up
        for _ in range(rounds):
            gc.collect()
            gc.freeze()  # the collector stays on, for what the paths make
            small += [await measure_paths(store, client, next(keys), shape.declared, shape.make(1))]
            # twice, because a cold floor would flatter every figure
            times = best_of([measure_converters(converters, shape, value) for _ in range(2)])
            large += [times | await measure_paths(store, client, next(keys), shape.declared, value)]
        await asyncio.to_thread(client.close)
    fixed = best_of(small)
    return {name: took - fixed.get(name, 0) for name, took in best_of(large).items()}


def print_tables(measured: dict[str, Times], peers: list[str]) -> None:
    ratios = {
        shape: [max(times[path] / times["floor"], LEAST_RATIO) for path in PATHS]
        for shape, times in measured.items()
    }
    ratios["geometric mean"] = list(map(geometric_mean, zip(*ratios.values(), strict=True)))
    rows = [
        [shape, *(f"{ratio:.1f}" for ratio in (*row, geometric_mean(row)))]
        for shape, row in ratios.items()
    ]
    print(format_table(["Shape", *PATHS, "mean"], rows), end="\n\n")

    def milliseconds(times: Times, name: str) -> str:
        return f"{times[name] * 1000:.1f}" if name in times else "fails"

    names = ["floor", "step", *peers]
    rows = [
        [shape, *(milliseconds(times, name) for name in names)] for shape, times in measured.items()
    ]
    print(format_table(["CPU, ms", "floor", "a step of durable", *peers], rows))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kilobytes", type=int, default=100)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--shape", action="append", choices=[shape.name for shape in SHAPES])
    options = parser.parse_args()
    logging.disable(logging.WARNING)  # of large values, and of a blocked event loop
    warnings.simplefilter("ignore")  # Temporal's advice to use its converter for pydantic
    peers = installed_peers()
    measured: dict[str, Times] = {}
    for shape in SHAPES:
        if options.shape is None or shape.name in options.shape:
            with TemporaryDirectory() as folder:
                url, size = f"sqlite:///{folder}/values.db", options.kilobytes * 1000
                measured[shape.name] = asyncio.run(measure(url, shape, size, options.rounds, peers))
    print_tables(measured, list(peers))


if __name__ == "__main__":
    main()
