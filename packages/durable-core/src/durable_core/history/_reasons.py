"""What a worker stores of a failure under a custom codec, which may encrypt.

Clauses: [RUN-SEAL] [RUN-CODEC-NOTE]
"""

from collections.abc import Mapping
from typing import cast

from durable_core._failure_report import leaves
from durable_core.contract import Checkpointer, Pass
from durable_core.errors import Held
from durable_core.history._formats import History
from durable_core.history._retries import Attempt, last_attempt
from durable_core.history.sealing import CODEC_NOTE, Sealer


def label_of_held(error: Held) -> str:
    """Returns the beginning of the error's reason, which has names but no values."""
    return f"{type(error).__name__}: workflow {error.workflow!r} is held at {error.key!r}: "


def kind_of(error: BaseException) -> str:
    """Returns the name of an exception's type; for a group, of the first exception's."""
    return type(next(leaves(error))).__name__


def seal_failure(sealer: Sealer, reason: str, error: BaseException | None) -> str:
    """Returns the text to store as the reason of a failed pass.

    Without an exception the engine wrote the reason, which holds no value.
    """
    # The label stays readable, so that a monitor without the codec can count held workflows.
    if isinstance(error, Held):
        return sealer.seal(reason, label_of_held(error))
    return reason if error is None else sealer.seal(reason, f"{kind_of(error)}: ")


def seal_retry(sealer: Sealer, reason: str, records: History, key: str) -> str:
    """Returns the text to store as the reason why a step waits for a retry."""
    # A step waits for a retry only after a failed attempt, so there is one.
    attempt = cast("Attempt", last_attempt(records, key))
    return sealer.seal(reason, f"step {key!r}: {attempt.kind}: ")


def observable(sealer: Sealer, reason: str, error: BaseException | None) -> str:
    """Returns what logs and observers get of a failure: only its type if the codec hides values."""
    return kind_of(error) if error is not None and sealer.hides_values else reason


async def note_codec(
    sealer: Sealer,
    checkpointer: Checkpointer,
    holder: Pass,
    records: Mapping[str, object],
) -> None:
    """Records a known value, from which a client with the default codec learns its mistake.

    [RUN-CODEC-NOTE] With a custom codec, a worker records `None` under `life:codec` before the
        workflow function runs if the workflow has no records, or if the codec's output is valid
        JSON for another value. So the default codec fails on every workflow that has run, or reads
        something else than `None` there. With a codec of the second kind, a start on a `Starter`
        always records `life:start`, which shows the codec until a worker has run the workflow.
    """
    if not sealer.has_custom_codec or CODEC_NOTE in records:
        return
    if not records or sealer.looks_like_json:
        await checkpointer.record(holder, CODEC_NOTE, None)
