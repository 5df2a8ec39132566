"""Shows signals as what they are to a reader: answers, and not messages."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from durable_core import keys
from durable_core.codec import is_same_value
from durable_core.contract import Written
from durable_core.messages import message_in
from durable_core.signalling import is_signal, signals_in


def signals_as_answers(history: Mapping[str, Written]) -> Mapping[str, Written]:
    """Returns a history in which the first signal for each wait looks like a client's answer."""
    shown = {
        key: _unwrapped(written) if key.startswith(keys.INBOX) else written
        for key, written in history.items()
        if not (key.startswith(keys.INBOX) and is_signal(written.value))
    }
    if len(shown) == len(history):
        return shown
    values = {key: written.value for key, written in history.items()}
    for signal in reversed(signals_in(values)):
        answer = history.get(signal.key)
        if answer is None:
            shown[signal.key] = Written(signal.value, history[signal.entry].at)
        elif is_same_value(answer.value, signal.value):
            shown[signal.key] = replace(answer, token=None, worker="")
    return shown


def _unwrapped(message: Written) -> Written:
    """Returns a message of `ask`, or one that may start its workflow, as its sender gave it."""
    return replace(message, value=message_in(message.value))
