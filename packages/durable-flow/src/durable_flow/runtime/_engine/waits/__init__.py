"""The calls that wait for a time, an answer or a message, and the clock.

[RUN-OLD-KEYS] In a history migrated from data format 1, a sleep, a clock and a read of the inbox
    each find the old record under the call's plain name. No sleep starts again, and no message is
    read twice.
"""
