"""Which promise meets which surrounding: every one, unless a reason stands here."""

from fnmatch import filter as matching
from itertools import product

from conformance.scenarios.times.promises import PROMISES
from conformance.scenarios.times.surroundings import SURROUNDINGS


def crossed(promises: str, surroundings: str) -> set[tuple[str, str]]:
    """Returns the pairs of two lists of names, which may have wildcards."""
    return set(product(_select(PROMISES, promises), _select(SURROUNDINGS, surroundings)))


def _select(names, patterns):
    for pattern in patterns.split():
        selected = matching(names, pattern)
        assert selected, f"nothing is named {pattern}"
        yield from selected


_NOT_PROMISED = [
    # RUN-WORK-ARRIVAL: an arrival runs a step with no option early
    crossed("worker_backoff", "messages signals children requests*"),
    # RUN-WORK-THROTTLE-URGENT: so do `make_due` and `cancel`, and by RUN-WORK-RETRY that counts
    crossed("worker_* deadline_with_no_option", "make_due cancel_*"),
    # RUN-WORK-RETRY: a new record or a wait for a slot resets the worker's count
    crossed("worker_*", "beside_* busy_*"),
    # RUN-CANCEL-SHIELD-OUTSIDE: a shield does not hold at a wait
    crossed("*_a_wait debounce_*", "cancel_in_*"),
    # RUN-CANCEL-CLEANUP: `finally` protects only steps
    crossed("sleep child_*", "cancel_in_finally"),
    # after a cancellation, a timer does not end a protected backoff or wait for a slot
    crossed("timer_around_retries timer_around_a_limit", "cancel_in_*"),
    # RUN-CANCEL-SHIELD: a child that is cancelled directly is not protected
    crossed("child_deadline", "cancel_in_a_shield"),
    # RUN-HOLD-CANCEL: no hold begins while another branch is inside one
    crossed("slots_of_holds", "cancel_in_finally"),
    # RUN-SUSPEND-TIMED: until the first suspension, a timer is only in memory
    crossed("timer_around_a_step", "restarts"),
    # RUN-STEP-ABSENT: a waiter in a paused queue keeps a slot idle for a while
    crossed("slots*", "paused_*"),
]

_OF_JOBS = "backoff retry_after default_policy snooze delay deadline_in_a_backoff"
_WITHOUT_STEP_OPTIONS = (
    "sleep *_a_wait *_a_limit timer_around_a_step debounce_* delay child_* rate_* slots*"
)

_POINTLESS = [
    crossed("*", "job_*") - crossed(_OF_JOBS, "job_*"),
    crossed("snooze", "*") - crossed("snooze", "job_*"),
    crossed(_WITHOUT_STEP_OPTIONS, "busy_* own_limit"),
    # `finish` is refused in a nested saga
    crossed("backoff_of_a_finish", "in_a_saga"),
    # a waiting key takes no deadline
    crossed("deadline_*", "job_with_a_waiting_key*"),
    # the surrounding has the inbox
    crossed("debounce_*", "messages requests* in_a_child"),
    # the cancellation comes first
    crossed("deadline_* delay", "cancel_*"),
    # twenty items take turns with the crowd for minutes
    crossed("backoff_of_items", "busy_*"),
    # it takes long, and `backoff` covers the rest
    crossed("default_policy", "*") - crossed("default_policy", "alone children job_*_a_limit"),
]

PAIRS = crossed("*", "*").difference(*_NOT_PROMISED, *_POINTLESS)
