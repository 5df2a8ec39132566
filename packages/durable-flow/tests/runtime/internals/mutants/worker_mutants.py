"""The wrong workers for steps that outlast their budget, and for error trackers."""

from dataclasses import replace

from durable_flow.runtime.worker._overrun import Verdict
from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks(
    "RUN-WORK-OVERRUN", "durable_flow.runtime.worker._overrun:log_ending", "the log does not warn"
)
def _(real, *arguments):
    return None


@breaks(
    "RUN-CROSSING-OVERRUN",
    "durable_flow.runtime.worker._overrun:_may_have_lost_crossing",
    "a later claim vouches for a crossing",
)
def _(real, *arguments):
    return False


@breaks("RUN-WORK-OVERRUN", "durable_flow.runtime.worker._overrun:judge", "the step is begun again")
def _(real, *arguments):
    return Verdict.RUN


@breaks(
    "RUN-WORK-OVERRUN",
    "durable_flow.runtime._claim:Claim._write_under",
    "its result is lost",
)
def _(real, claim, later):
    return None


@breaks("RUN-WORK-TRACKER", "durable_core._log:enable_loggers", "the log stays disabled")
def _(real):
    return None


@breaks(
    "RUN-WORK-TRACKER",
    "durable_flow.runtime.worker._failure_line:log_failure",
    "no record has its error",
)
def _(real, *arguments, **options):
    return real(*arguments, **{**options, "messages": False})


@breaks(
    "RUN-WORK-TRACKER", "durable_flow.runtime.worker._settings:may_log_messages", "all records have"
)
def _(real, settings):
    return True


FAILURE_LOG = "durable_flow.runtime.worker._failure_log:FailureLog"


@breaks("RUN-WORK-BOUND", f"{FAILURE_LOG}.keep_bound", "a failure is logged outside its attempt")
def _(*_):
    pass


@breaks("RUN-WORK-ONE-REPORT", f"{FAILURE_LOG}.log_attempt", "the last attempt is logged twice")
def _(real, failures, *arguments):
    real(failures, *arguments)
    failures._log_last_attempts()


BACKOFF = "durable_flow.runtime.worker._backoff"


@breaks("RUN-WORK-ARRIVAL", f"{BACKOFF}:is_woken_early", "each arrival uses up an attempt")
def _(*_):
    return False


@breaks("RUN-WORK-ARRIVAL", f"{BACKOFF}:is_woken_early", "a noted backoff never ends")
def _(real, records, failed_passes, began):
    return real(records, failed_passes, began.replace(year=1972))


@breaks("RUN-WORK-ARRIVAL", f"{BACKOFF}:_has_arrival_since", "each wakeup is an arrival")
def _(*_):
    return True


THROTTLING = "durable_flow.runtime.worker._throttling"


@breaks("RUN-WORK-THROTTLE", f"{THROTTLING}:postpone_wakeup", "no wakeup waits")
async def _(*_):
    return None


@breaks("RUN-WORK-THROTTLE", f"{THROTTLING}:_is_sampled", "only arrivals are slowed down")
def _(*_):
    return False


@breaks("RUN-WORK-THROTTLE", f"{THROTTLING}:_try_to_note", "a postponed wakeup is forgotten")
async def _(real, records, key, value):
    if "postponed" not in key:
        await real(records, key, value)


@breaks(
    "RUN-WORK-THROTTLE", f"{THROTTLING}:note_throttle", "the count outlasts its row of failures"
)
async def _(real, active, failures, again_in, *, is_counted):
    if failures > 1:
        await real(active, failures, again_in, is_counted=is_counted)


@breaks("RUN-WORK-THROTTLE-URGENT", f"{THROTTLING}:_has_urgent_news", "a cancel waits")
def _(*_):
    return False


@breaks("RUN-WORK-THROTTLE-URGENT", f"{THROTTLING}:_has_urgent_news", "an answer waits")
def _(real, records, throttle):
    return real(records, replace(throttle, open_waits=()))


REPEATS = "durable_flow.runtime.client._repeated_starts"


@breaks("RUN-START-REPEAT", "durable_core.backend._wrappers:starts_only_once", "a repeat wakes")
def _(*_):
    return False


@breaks("RUN-START-REPEAT", f"{REPEATS}:must_move_ahead", "a priority ends the backoff")
async def _(*_):
    return True


@breaks("RUN-START-REPEAT", f"{REPEATS}:note_repeats", "a repeat is no arrival")
async def _(*_):
    pass


@breaks(
    "RUN-WORK-MARKED",
    "durable_flow.runtime.history._engine_mark:has_later_engines_mark",
    "a worker runs a later engine's workflow",
)
def _(real, records):
    return False


@breaks(
    "RUN-WORK-BARE",
    "durable_flow.runtime.worker._routing:Router.__init__",
    "it is routed by its name",
)
def _(real, router, settings, functions, unrouted):
    is_bare = callable(functions) and not getattr(settings.durable, "is_test_double", False)
    real(router, settings, [functions] if is_bare else functions, unrouted)
