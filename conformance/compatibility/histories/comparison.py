"""Goes on from the stops of a release with this code, and says where it ends differently."""

from collections.abc import Container, Iterator, Sequence
from pathlib import Path

from conformance.compatibility.histories import corpus, release
from conformance.compatibility.histories.corpus import Ending, History
from conformance.compatibility.histories.layers import RANDOM, scripts_of
from conformance.compatibility.histories.script import Script
from conformance.compatibility.histories.stage import play
from conformance.compatibility.releases import Checkout


def differences(
    script: Script, history: History, stops: slice = slice(None), ignored: Container[int] = ()
) -> Iterator[str]:
    """Yields a report for each of these stops from which this code ends differently."""
    for number, (stop, released) in list(enumerate(history))[stops]:
        if number in ignored:
            continue
        expected, found = script.essence(released), script.essence(play(script, stop))
        if found != expected:
            yield (
                f"{script.name}: stop {number}, with {stop.records[-3:]} last\n"
                f"  the release: {_beyond(expected, found)}\n"
                f"  this code:   {_beyond(found, expected)}"
            )


def _beyond(ending: Ending, other: Ending) -> list[list[str]]:
    """Returns the parts of an ending that differ from those of another."""
    pairs = (ending.workflows, other.workflows), (ending.effects, other.effects)
    return [own for own, others in pairs if own != others]


def differences_of_seeds(checkout: Checkout, folder: Path, seeds: Sequence[int]) -> list[str]:
    """Has the release record random programs in a folder, and compares each stop."""
    release.record(checkout, folder, RANDOM, seeds)
    histories = corpus.read(RANDOM, folder)
    scripts = scripts_of(RANDOM, seeds)
    return [one for name in scripts for one in differences(scripts[name], histories[name])]
