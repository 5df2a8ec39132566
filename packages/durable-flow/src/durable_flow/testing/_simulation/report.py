"""The message of a failed simulation: the fault, the timeline, the advice, and further failures."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import groupby

from durable_core import Failed, Finished, keys
from durable_core.contract import Listed
from durable_flow.entities._testing import is_line, is_request
from durable_flow.runtime import result
from durable_flow.testing._simulation.advice import advise
from durable_flow.testing._simulation.faults import name_of, sentence_for
from durable_flow.testing._simulation.frames import raising_line
from durable_flow.testing._simulation.trial import Trial

_WIDTH = 300
_AROUND_FAULT = 3  # lines of a long timeline that are kept around each fault and the end
_MOST_LINES = 14
_MOST_ENDS = 3
_MOST_OTHERS = 5
_RANDOM = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{32,}|0x[0-9a-f]{8,}")


@dataclass(frozen=True)
class Failure:
    """A trial that has failed. `line` is where the test has raised."""

    plan: str
    line: str
    text: str
    error: BaseException


async def describe(trial: Trial, error: BaseException, *, is_first: bool) -> Failure:
    """Describes one trial."""
    said = f"{type(error).__name__}: {error}".splitlines()[0].removesuffix(": ")
    failed_line = str(raising_line(error) or "the end of the scenario")
    listed = await trial.list_all()
    facts = [failed_line, said, "", *_timeline(trial), *await _ends(trial, listed), ""]
    lines = [
        f"The scenario fails {_condition(trial, is_first=is_first)}.",
        *map(_as_one_line, [*facts, *_struck_lines(trial)]),
        *advise(trial, error, listed),
    ]
    text = _without_random_ids("\n".join(lines)) + _how_to_repeat(trial)
    return Failure(name_of(trial.plan), failed_line, text.rstrip(), error)


def describe_io_of(trial: Trial, places: Sequence[str]) -> str:
    """Describes a trial that has done I/O outside a step."""
    found = [] if trial.io is None else list(trial.io.found.values())
    lines = [f"The scenario fails {_condition(trial, is_first=True)}."]
    lines += [f"- {place}" for place in places]
    if any(is_request(trial.store, one.workflow) for one in found):
        lines.append(
            "An entity with steps=False leaves I/O to a job of then(), and timers= has none."
        )
    return "\n".join(lines) + _how_to_repeat(trial)


def summarize(failures: Sequence[Failure], faults: int) -> str:
    """Lists one failure of each failed line first, so that many outages hide no other cause."""
    shown, *others = failures
    if not others:
        return shown.text
    first_of_line = {one.line: one for one in reversed(failures)}
    others.sort(key=lambda one: first_of_line[one.line] is not one)
    lines = [shown.text, "", f"{len(failures)} of {faults} faults fail. Others are:"]
    for one in others[: max(_MOST_OTHERS, len(first_of_line) - 1)]:
        where = "" if one.line == shown.line else f", at {one.line}"
        lines.append(f"  {one.plan!r}{where}")
    return "\n".join(lines)


def _how_to_repeat(trial: Trial) -> str:
    if not trial.struck:
        return ""
    return f"\nTo begin with this fault: simulate(..., only={name_of(trial.plan)!r})"


def _condition(trial: Trial, *, is_first: bool) -> str:
    if trial.struck:
        return "if " + ", and then ".join(
            sentence_for(fault, place.point).format(place=place, root=trial.cancelled)
            for fault, place in trial.struck
        )
    if is_first:
        return "without any fault"
    return "when it runs again: make its fakes, and reset its database, inside the scenario"


def _struck_lines(trial: Trial) -> list[str]:
    calls = [place.call for _, place in trial.struck if place.call]
    return [f"The call is at {call.line}" for call in calls if call.line]


def _timeline(trial: Trial) -> list[str]:
    lines: list[str] = []
    faults: dict[str, int] = {}  # the first timeline line of each fault, by its text
    for text, repeats in groupby(trial.timeline, key=lambda event: event.text):
        first, *later = repeats
        line = f"  {first.at}  {text}"
        if later:
            line += f" ({len(later) + 1} times, until {later[-1].at})"
        if first.is_fault:
            faults.setdefault(text, len(lines))
            line += "  <--"
        lines.append(line)
    if len(lines) <= _MOST_LINES:
        return lines

    def is_kept(number: int) -> bool:
        return any(abs(number - mark) <= _AROUND_FAULT for mark in (*faults.values(), len(lines)))

    shortened: list[str] = []
    for are_kept, numbers in groupby(range(len(lines)), is_kept):
        shortened += [lines[number] for number in numbers] if are_kept else ["  ..."]
    return shortened


async def _ends(trial: Trial, listed: Sequence[Listed]) -> list[str]:
    def rank(one: Listed) -> tuple[bool, bool]:
        is_child = keys.PARENT in trial.memory.see(one.workflow).ledger.records
        return is_child, one.state == "finished"

    # Leave out an entity key's own workflow unless it has failed: it only waits, and its requests
    # say more.
    listed = [one for one in listed if one.reason or not is_line(trial.store, one.workflow)]
    lines: list[str] = []
    for one in sorted(listed, key=rank)[:_MOST_ENDS]:
        match await result(trial.store, one.workflow):
            case Finished(value):
                end = f"has finished with {value!r}"
            case Failed(reason, cancelled):
                end = "has ended as cancelled" if cancelled else f"has failed: {reason}"
            case _:
                end = f"is still {one.state}: {one.reason or ''}".removesuffix(": ")
        lines.append(f"  In the end {one.workflow} {end}")
    if len(listed) > _MOST_ENDS:
        lines.append(f"  ... and {len(listed) - _MOST_ENDS} more")
    return lines


def _as_one_line(text: str) -> str:
    """Escapes and shortens a text. It cuts between words, so that no half of a random id stays."""
    if len(text) > _WIDTH:
        text = text[:_WIDTH].rsplit(" ", 1)[0] + " ..."
    return "".join(one if one.isprintable() else repr(one)[1:-1] for one in text)


def _without_random_ids(text: str) -> str:
    """Replaces random ids by numbers, so that the same test always gives the same message."""
    numbers: dict[str, int] = {}
    return _RANDOM.sub(lambda found: f"<id {numbers.setdefault(found[0], len(numbers) + 1)}>", text)
