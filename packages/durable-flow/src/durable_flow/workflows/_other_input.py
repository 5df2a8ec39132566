"""Refuses a start under a key that has another input.

[RUN-TYPED-OTHER-INPUT] `Workflow.start`, `start_many`, and `delay` with `key=` raise `OtherInput`
    if the key has another input, also in eager mode. The inputs are compared as their declared
    types read them, without dicts, fields that have `compare=False`, and parts that differ between
    two reads of one input. An input from `Again`, or one that this code cannot read, is not
    compared. `start_many` first makes all other starts. The error holds no value, and what
    it reports is not logged as well.
[RUN-TYPED-OTHER-INPUT-RUNNING] In a step, a job or a workflow function, such a start is only
    logged. `start_next`, `then`, a schedule, a `waiting_key` and a start by id never raise it.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial

from durable_core.codec import plain
from durable_core.contract import Client, JoinedReader, Recorded, offers
from durable_core.engines.failures import WithAttributes
from durable_core.engines.stores import can_read
from durable_core.errors import DurableError
from durable_flow._values.differences import find_difference
from durable_flow.runtime._interface.clients import begun_again, log_other_inputs
from durable_flow.runtime._interface.records import has_begun_again
from durable_flow.runtime._interface.steps import attempting
from durable_flow.runtime.run.current import current_run

type ReadInput = Callable[[str, object], Mapping[str, object]]
"""Parses the stored input of a workflow, and returns its values under their names in an error."""

_ALL = 2**31 - 1  # a limit that is high enough to load all records


class OtherInput(WithAttributes, DurableError):
    """The key was started before with another input. It keeps that, and yours is not stored.

    If this is new work, take another key. If it is a repeat that may differ, such as a webhook that
    is delivered again, put what differs into a dict or into a dataclass field with `compare=False`,
    which are not compared.

    When `start_many` raises this, it has started all other workflows. A transaction stays usable if
    you catch the error inside it. In Django, the later `on_commit` hooks run before it is raised.

    In a step or a job you get only a warning, because an earlier attempt may have made the first
    start.

    Attributes:
        workflow: The id of the workflow or job. After `start_many`, the first of `workflows`.
        part: Where its input differs, such as "the input.address".
        workflows: The ids of all starts of the call that have another input.
    """

    workflow: str
    part: str
    workflows: tuple[str, ...]

    def __str__(self) -> str:
        more = len(self.workflows) - 1
        return (
            f"workflow {self.workflow!r} was started before, and keeps its input, although "
            f"{self.part} differs{f' (and likewise {more} more)' if more else ''}: if this is new "
            "work, take another key. If a repeat may differ there, put that part into a dict or a "
            "field with compare=False, or catch OtherInput"
        )


def refuse_differences(differences: Mapping[str, str]) -> None:
    """Raises `OtherInput` unless `differences` is empty. It maps ids to the parts that differ."""
    for workflow, part in differences.items():
        raise OtherInput(workflow, part, tuple(differences))


def differences_of(
    read: ReadInput,
    starts: Sequence[tuple[str, object]],
    recorded: Sequence[Recorded],
    as_stored: Callable[[object], object] = plain,
) -> dict[str, str]:
    """Returns the part of the input that differs, for each start that has to be refused.

    Inside a step or a workflow nothing is refused. An earlier attempt may have made the first
    start, with an earlier time in its input, and then no attempt could ever succeed.
    """
    differences: dict[str, str] = {}
    for (workflow, given), kept in zip(starts, recorded, strict=True):
        if kept.first or attempting.get() is not None or current_run() is not None:
            continue
        try:
            part = find_difference(
                partial(read, workflow, kept.value), partial(read, workflow, as_stored(given))
            )
        except Exception:  # a deploy has changed the type, or the application's `==` has raised
            continue
        if part is not None:
            differences[workflow] = part
    return differences


def accepted_among(
    starts: Sequence[tuple[str, object]], recorded: Sequence[Recorded], refused: Collection[str]
) -> list[str]:
    """Returns the workflows that already had another input, but whose start was not refused."""
    both = zip(starts, recorded, strict=True)
    return [workflow for (workflow, _), kept in both if not kept.first and workflow not in refused]


async def refuse_other_inputs(
    client: Client,
    read: ReadInput,
    starts: Sequence[tuple[str, object]],
    recorded: Sequence[Recorded],
) -> None:
    """Raises `OtherInput` unless each start that was written is new or a repeat.

    It logs the other inputs that it accepts, for starts that were made under `logging_later`.
    """
    if all(kept.first for kept in recorded):
        return
    # A client that has joined a transaction may have no `roundtrip`, so fall back to `plain`.
    roundtrip = getattr(getattr(client, "checkpointer", client), "roundtrip", plain)
    if differences := differences_of(read, starts, recorded, roundtrip):
        continued = await _may_have_continued(client, list(differences))
        differences = {one: part for one, part in differences.items() if one not in continued}
    await log_other_inputs(client, accepted_among(starts, recorded, differences))
    refuse_differences(differences)


async def _may_have_continued(client: Client, workflows: Sequence[str]) -> Collection[str]:
    """Returns the workflows whose input may be from `Again`, so that their first one is gone."""
    if offers(client, JoinedReader):
        return {one for one in workflows if has_begun_again(await client.last_records(one, _ALL))}
    if can_read(client):
        return await begun_again(client.checkpointer, workflows)
    return workflows
