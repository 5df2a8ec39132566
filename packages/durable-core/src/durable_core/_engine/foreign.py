"""Recognizes the records and settings that only flow's engine and client act on."""

from collections.abc import Callable, Mapping

from durable_core import keys
from durable_core._values.plain_form import is_dict
from durable_core.codec import coding_of
from durable_core.errors import Misconfigured, NeedsFlow
from durable_core.history._formats import BACKOFF, FORCED, IN_HANDLER, MESSAGE
from durable_core.history._signals import SIGNAL
from durable_core.history.sealing import CODEC_NOTE

_OF_CALLS = keys.SLEEP, keys.UNTIL, keys.CLOCK, keys.READ, keys.ANSWERED, keys.PATCH
_OF_ENDS = keys.FAILED, keys.AGAIN, keys.DETAILS, keys.OUTCOME
# These records are only informative, and do not affect a replay.
_HARMLESS_NOTES = keys.ASKED, keys.BEGAN, keys.CACHED, BACKOFF
_KNOWN = *_OF_CALLS, *_OF_ENDS, *_HARMLESS_NOTES, CODEC_NOTE, FORCED

context_sources: list[Callable[[str], object]] = []
"""Functions that return the context that another package attaches to a start, such as a tenant."""


class ForeignHistory(NeedsFlow):
    """The records need flow's engine, whatever the code is."""


def describe_foreign(key: str, value: object) -> str | None:
    """Describes a record that needs flow's engine, for an error. Returns `None` for any other."""
    if not keys.is_reserved(key) or key.startswith(_KNOWN):
        return None
    if key.startswith(keys.INBOX):
        return _describe_entry(value) if is_dict(value) else None
    # With the value `True`, this marker is for a step inside a step, which needs flow.
    if key.startswith(IN_HANDLER) and value is False:
        return None
    if key == keys.STARTED:
        return "was started with options, a context or another codec" if value else None
    if key == keys.CANCEL:
        return "has been asked to cancel"
    return f"has the record {key!r}"


def _describe_entry(entry: Mapping[object, object]) -> str | None:
    if str(entry.get(SIGNAL)).startswith("durable:"):
        return f"has the signal {entry[SIGNAL]!r}, which is for the engine"
    if MESSAGE in entry and len(entry) > 1:
        return "has a message that asks for a reply, or that starts a run"
    return None


def refuse_counted_limits(store: object) -> None:
    """Raises `Misconfigured` if the store limits records or messages, which only flow counts."""
    coding = coding_of(store)
    if coding is not None and (coding.limits.records or coding.limits.messages):
        raise Misconfigured(
            "the size limits for `records` and `messages` need the full engine: install "
            "durable-flow, and import from `durable_flow.runtime` in place of `durable_core`"
        )
