"""Proposes shorter forms of a program that has failed."""

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace

from durable_conformance._models.programs.calls import IDS, Call, options_of
from durable_conformance._models.programs.table import WRITES
from durable_conformance._support.expect import sequence
from durable_core.contract import Start


def shrink(calls: list[Call], fails: Callable[[list[Call]], bool]) -> None:
    """Drops calls and then arguments, and continues from each shorter program that `fails`.

    Each try needs a new datastore, so the tries that remove the most come first.
    """
    *before, last = calls

    def keep_only(kept: list[Call]) -> None:
        nonlocal before
        if len(kept) < len(before) and fails([*kept, last]):
            before = kept

    keep_only([one for one in before if one.method in WRITES])
    keep_only([one for one in before if one.method in (*WRITES, last.method)])
    for workflow in IDS:
        keep_only([one for one in before if one.workflow != workflow])
    for method, _ in Counter(one.method for one in before).most_common():
        keep_only([one for one in before if one.method != method])
    for size in (8, 4, 2, 1, 2, 1):
        for index in reversed(range(0, len(before), size)):
            keep_only(before[:index] + before[index + size :])

    calls = [*before, last]
    for index in range(len(calls)):
        while True:
            forms = ([*calls[:index], one, *calls[index + 1 :]] for one in _simpler(calls[index]))
            simpler = next(filter(fails, forms), None)
            if simpler is None:
                break
            calls = simpler


def _simpler(call: Call) -> Iterator[Call]:
    """Yields copies of a call, each without one of its options or starts."""
    for dropped in sorted(call.options.keys() - call.row.required.keys()):
        options = {name: value for name, value in call.options.items() if name != dropped}
        yield replace(call, options=options)
    if call.args:
        for first in _simpler_starts(call.args[0]):
            yield replace(call, args=(first, *call.args[1:]))


def _simpler_starts(argument: object) -> Iterator[object]:
    if isinstance(argument, Start):
        for name in options_of(argument):
            yield replace(argument, **{name: getattr(Start(argument.workflow), name)})
    elif issubclass(type(argument), list):
        starts = sequence(argument)
        for index, start in enumerate(starts):
            if len(starts) > 1:
                yield [*starts[:index], *starts[index + 1 :]]
            for simpler in _simpler_starts(start):
                yield [*starts[:index], simpler, *starts[index + 1 :]]
