"""The calls that wait for a time, an answer or a message, and the clock.

[RUN-OLD-KEYS] In a history migrated from data format 1, a sleep, a clock and a read of the inbox
    each find the old record under the call's plain name. No sleep starts again, and no message is
    read twice.
"""

from durable_core._engine.waits.early_answers import EarlyAnswers, log_discarded
from durable_core._engine.waits.requests import reply_key
from durable_core._engine.waits.waits import Waits

__all__ = ["EarlyAnswers", "Waits", "log_discarded", "reply_key"]
