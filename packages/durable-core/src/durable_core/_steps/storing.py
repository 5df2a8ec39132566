"""Converts a value, or the details of a failure, to the form that a store would return."""

from durable_core._details import Details, details_of
from durable_core._log import log
from durable_core._values.plain_form import is_plain, plain
from durable_core._values.plans import planned_instance, planned_list
from durable_core._values.verification import verify, verify_planned_list
from durable_core.backend import _thresholds as thresholds
from durable_core.codec import JsonCodec, as_sent, coding_of
from durable_core.contract import Checkpointer
from durable_core.errors import NotEncodable, TooLarge

# The size limit for a failure's details, of which each attempt, parent and waiter stores a copy.
MOST_BYTES = 256_000
# How many levels of nesting a record may add around the details, as for nested exception groups.
_MOST_NESTING = 16


def as_stored(checkpointer: Checkpointer, workflow: str, key: str, value: object) -> object:
    """Returns a value as read back from the store, and checks the value as a write does.

    Clauses: [RUN-VALUE]

    Raises: `NotEncodable`, which names the key.
    """
    if (form := planned_instance(value)) is not None and has_json_codec(checkpointer):
        return plain_form_in(checkpointer, workflow, key, form)
    may_be_planned = issubclass(type(value), list) and has_json_codec(checkpointer)
    if may_be_planned and (form := planned_list(value)) is not None:
        stored = plain_form_in(checkpointer, workflow, key, form)
        verify_planned_list(workflow, key, value, stored)
        return stored
    stored = plain_form_in(checkpointer, workflow, key, value)
    if not is_plain(value):
        verify(workflow, key, value, stored, has_json_codec(checkpointer))
    return stored


def has_json_codec(checkpointer: object) -> bool:
    """Returns whether a store is known to encode with `JsonCodec` alone."""
    coding = coding_of(checkpointer)
    return coding is not None and coding.is_json


def plain_form_in(checkpointer: Checkpointer, workflow: str, key: str, value: object) -> object:
    """Returns what the store's codec makes of a value.

    Raises: `NotEncodable`, which names the key.
    """
    try:
        if thresholds.is_group(workflow):
            # A group of children is exempt from the size limit, but `roundtrip` gets no workflow
            # id.
            with thresholds.copying():
                return checkpointer.roundtrip(value)
        return checkpointer.roundtrip(value)
    except TooLarge as refused:
        raise TooLarge(refused.reason, workflow, key) from None
    except NotEncodable as refused:
        raise NotEncodable(refused.reason, workflow, key) from refused.__cause__


def store_details(checkpointer: Checkpointer, workflow: str, error: object) -> Details:
    """Turns the details of an exception into the stored form, and returns that. Raises nothing."""
    details = details_of(error)
    if not isinstance(details, dict) or "given" not in details:
        return details
    details["workflow"] = workflow
    try:
        sent = as_sent(checkpointer, details.pop("given"))
        value = as_stored(checkpointer, workflow, "details", sent)
        _check_fit(checkpointer, value)
        details["value"] = value
    except Exception as refused:  # the value's own code or the codec may raise anything
        why = refused.reason if isinstance(refused, NotEncodable) else type(refused).__name__
        reason = f"the details of a failure were not stored: {why}"
        details.update(refused=reason, large=isinstance(refused, TooLarge))
        # The log omits the reason, which may quote details that the codec is meant to encrypt.
        log.warning(
            "%s: the details of a failure were not stored (%s): `details_as` raises the reason",
            workflow,
            type(refused).__name__,
        )
    return details


def _check_fit(checkpointer: Checkpointer, value: object) -> None:
    """Refuses details that are too large, or too deep for the record of a failure."""
    if (size := _size_of(value)) > MOST_BYTES:
        raise TooLarge(f"they have {size:,} bytes as JSON, and the limit is {MOST_BYTES:,}")
    for _ in range(_MOST_NESTING):
        value = [value]
    checkpointer.roundtrip(value)


def _size_of(value: object) -> int:
    try:
        return len(JsonCodec().encode(plain(value)).encode())
    except NotEncodable:  # a custom codec may store more than JSON, within the store's own limit
        return 0
