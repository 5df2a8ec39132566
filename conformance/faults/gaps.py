"""Judges the assemblies, and looks for gaps in their histories.

A loss may take the notes that its server had acknowledged, and steps may run again. But each
history must be one that an uninterrupted run could have written, and must agree with the ledger.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import zip_longest

from conformance.faults.assemblies import STAGES, Assembly, step_for
from conformance.faults.books import Line, Verdict
from durable_core import Failed, Finished, keys


def judge_assemblies(
    verdict: Verdict, assemblies: Sequence[Assembly], lines: Sequence[Line]
) -> None:
    """Adds what is wrong with each history, its lines in the ledger, and its end."""
    for assembly in assemblies:
        workflow = assembly.workflow
        if gap := next(_gaps(assembly), None):
            verdict.gaps.append(f"{workflow}: {gap}")
        recorded = [key for key in assembly.history if key.startswith("take ")]
        taken = [account for name, account, cents in lines if name == assembly.name and cents > 0]
        verdict.compare(f"{workflow}: the lines of its records", recorded, taken)
        _judge_end(verdict, assembly)


def lost_notes(assemblies: Sequence[Assembly]) -> int:
    """Returns how many notes the losses have taken, as they may."""
    return sum(
        not is_safe and note not in _notes_in(assembly.history).values()
        for assembly in assemblies
        for note, is_safe in assembly.notes.items()
    )


def _notes_in(history: Mapping[str, object]) -> dict[str, object]:
    return {key: value for key, value in history.items() if key.startswith(keys.INBOX)}


def _gaps(assembly: Assembly) -> Iterator[str]:
    """Yields where the history differs from one of an uninterrupted run."""
    history = assembly.history
    order, notes = list(history), _notes_in(history)
    steps = [key for key in order if key in STAGES or key.startswith(step_for(""))]
    for expected, found in zip_longest([*STAGES, *map(step_for, notes)], steps):
        if found is None:
            if isinstance(assembly.ended, Finished):
                yield f"has succeeded without {expected!r}"
        elif expected is None:
            yield f"{found!r} is recorded without its message"
        elif found != expected:
            where = "before" if expected in history else "without"
            yield f"{found!r} is recorded {where} {expected!r}"
    for message, note in notes.items():
        step = step_for(message)
        if step in history and order.index(step) < order.index(message):
            yield f"{step!r} is recorded before its message"
        elif history.get(step, note) != note:
            yield f"{step!r} has handled {history[step]!r} in place of {note!r}"


def _judge_end(verdict: Verdict, assembly: Assembly) -> None:
    workflow = assembly.workflow
    match assembly.ended:
        case None:
            verdict.stuck.append(f"{workflow}: has not ended")
        case Failed(reason) if not (assembly.is_cancelled and assembly.ended.cancelled):
            verdict.failed.append(f"{workflow}: {reason}")
        case Finished(handled):
            stored = _notes_in(assembly.history).values()
            owed = [note for note, is_safe in assembly.notes.items() if is_safe or note in stored]
            verdict.compare(f"{workflow}: notes", owed, handled)
        case _:
            pass
