"""Converts the input and the answers of a crash test as the client functions do."""

from collections.abc import Mapping
from typing import cast

from durable_conformance.memory import MemoryDurable
from durable_core.codec import as_sent
from durable_core.contract import CheckpointCodec, Finished
from durable_flow.testing._driver import Messages


def as_written[Encoded](
    value: object, answers: Mapping[str, object], codec: CheckpointCodec[Encoded] | None
) -> tuple[object, Mapping[str, object]]:
    """Returns the input and the answers in their stored form. [RUN-VALUE-DECLARED]

    That converts sets, bytes, paths and the keys of dicts.
    """
    store = MemoryDurable(codec=codec)

    def convert(answer: object) -> object:
        if isinstance(answer, Messages):
            return Messages(*(as_sent(store, message) for message in answer.values))
        if isinstance(answer, Finished):
            return Finished(as_sent(store, cast("Finished[object]", answer).value))
        return as_sent(store, answer)

    return as_sent(store, value), {key: convert(answer) for key, answer in answers.items()}
