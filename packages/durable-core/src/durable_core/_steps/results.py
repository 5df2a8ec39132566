"""Records the result of a step, and checks the result against the type that the step declares.

Clauses: [RUN-VALUE-STEP]

A result that would come back as something else is recorded anyway, or the step would run again. The
record has the refusal as metadata, so that a later pass, which no longer has the object to compare
with, refuses the result too.
"""

from collections.abc import Awaitable
from datetime import timedelta
from typing import Protocol

from durable_core import keys
from durable_core._marks import is_by_own_class
from durable_core._steps.storing import has_json_codec, plain_form_in
from durable_core._values.classes import fields_of
from durable_core._values.comparison import Changed, Comparison, Path, difference_from_record
from durable_core._values.hints import name_of
from durable_core._values.notes import Refusal, metadata_of, with_metadata
from durable_core._values.plain_form import is_plain
from durable_core._values.plans import planned_form
from durable_core._values.readers import declared_type, form_of
from durable_core._values.verification import warn_of_losses
from durable_core.backend import _thresholds as thresholds
from durable_core.contract import Checkpointer, Recorded
from durable_core.engines.claim import Claim
from durable_core.errors import NotEncodable, NotParsed, shortened
from durable_core.parsing import as_declared


class Destination(Protocol):
    """Where a result goes: usually the records of a pass."""

    @property
    def claim(self) -> Claim:
        """The claim under which the result is written."""
        ...

    @property
    def checkpointer(self) -> Checkpointer:
        """The store's checkpointer, whose codec encodes the result."""
        ...

    async def record(self, key: str, value: object, took: timedelta | None = None) -> Recorded:
        """Records a value."""
        ...


class Planned(Recorded):
    """A recorded result that `planned_form` has checked, so the read need not compare it again."""


def record_result(
    records: Destination, key: str, value: object, parse: object, took: timedelta
) -> Awaitable[Recorded]:
    """Records a step function's result.

    Raises: `NotEncodable`; `NotParsed` where the record cannot hold the refusal.
    """
    converted = as_declared(parse, value)
    if converted is value and is_plain(value):
        return records.record(key, value, took)
    return record_typed(records, key, value, converted, parse, took)


async def record_typed(
    records: Destination,
    key: str,
    given: object,
    value: object,
    parse: object,
    took: timedelta,
) -> Recorded:
    """Records `value`, which is what `as_declared` has made of the result that was `given`.

        await run.step("bill", bill, returns=lambda stored: stored["total"])

    `bill` returns an `Invoice` that its own class cannot read back. The parser of the step can read
    the plain form, so the plain form is recorded.
    Test: `test_a_step_with_a_parser_of_its_own_is_not_held_to_its_class`.
    """
    workflow, declared = records.claim.holder.workflow, declared_type(parse)
    # With a parser function in place of a type, any value may come back, so nothing is compared.
    if declared is not None:
        if _may_plan(records, key, value) and (form := planned_form(declared, value)) is not None:
            recorded = await records.record(key, form, took)
            return Planned(recorded.value, recorded.first)
        stored = plain_form_in(records.checkpointer, workflow, key, value)
        comparison = Comparison(declared)
        if (refusal := _refusal(comparison, given, stored, parse)) is not None:
            return await _record_refused(records, key, stored, refusal, took)
        warn_of_losses(workflow, key, comparison)
        if comparison.has_iterator:
            value = stored
    try:
        return await records.record(key, value, took)
    except NotEncodable as refused:
        if not is_by_own_class(refused):
            raise
    # The result's own class cannot read it back. Record its plain form anyway: either the step's
    # parser can read that, or the step raises, but does not run again.
    return await records.record(
        key, plain_form_in(records.checkpointer, workflow, key, value), took
    )


def _may_plan(records: Destination, key: str, value: object) -> bool:
    """Returns whether a result may take the fast path, which copies it before any size check.

    That is safe only if the store would refuse the copy just as it would the result. A value that
    repeats a part must be measured before copying, and a write under a reserved key is exempt from
    the size limit.

        return [[line] * 100_000] * 100_000  # in a step function: small in memory, huge as a copy

    Test: `test_a_result_that_repeats_a_part_is_measured_before_it_is_copied`.
    """
    return (
        has_json_codec(records.checkpointer)
        and thresholds.least_size(value) <= thresholds.LARGE_VALUE
        and not keys.is_reserved(key)
    )


async def _record_refused(
    records: Destination, key: str, stored: object, refusal: Refusal, took: timedelta
) -> Recorded:
    """Records a result that would come back as another value, together with the refusal.

    The step raises `NotParsed` on every pass, also after a revival, and the step function does not
    run again. Test: `test_a_step_that_would_change_runs_once_and_stays_refused`.
    """
    recorded = await records.record(key, with_metadata(stored, {"refusal": refusal}), took)
    # a custom codec may keep no metadata
    if recorded.first and "refusal" not in metadata_of(recorded.value):
        raise NotParsed(
            records.claim.holder.workflow, key, shortened(stored), refusal["reason"], fresh=True
        )
    return recorded


def _refusal(
    comparison: Comparison, value: object, stored: object, parse: object
) -> Refusal | None:
    """Returns why the parser would return a different value, or `None`."""
    try:
        read = form_of(parse).read(stored)
    except Exception:
        return None  # Once the result is recorded, reading it raises this error on every pass.
    try:
        comparison.check(
            value,
            read,
            Path(None, type(value).__name__ if fields_of(type(value)) else "the result"),
        )
    except Changed as changed:
        is_lost = difference_from_record(read, stored) is None
        return Refusal(reason=str(changed), parser=name_of(declared_type(parse)), is_lost=is_lost)
    return None
