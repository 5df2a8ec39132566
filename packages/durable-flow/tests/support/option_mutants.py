"""The wrong options of schedules and steps, and wrong keys, for `test_flow_mutants.py`."""

from dataclasses import replace

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

FOR_START = "durable_flow.schedule._options:RunOptions.for_start"
DECLARING = "durable_flow.schedule._declaring"
PLACING = "durable_flow.schedule._placing"
ROUND = "durable_flow.schedule._round"
KEEPING = "durable_flow.schedule._keeping"
VERSIONS = "durable_flow.runtime._functions.versions"


@breaks("RUN-SCHEDULE-OPTIONS", FOR_START, "runs stay in the queue of their job")
def _(real, options, target):
    return real(replace(options, queue=None), target)


@breaks("RUN-SCHEDULE-OPTIONS", FOR_START, "runs get no tags")
def _(real, options, target):
    return real(replace(options, tags=None), target)


@breaks("RUN-SCHEDULE-OPTIONS", FOR_START, "runs get no deadline")
def _(real, options, target):
    return real(replace(options, deadline=None), target)


@breaks("RUN-SCHEDULE-OPTIONS", f"{PLACING}:_own_queue", "it is created in the caller's queue")
def _(_real, _plan):
    return None


@breaks("RUN-SCHEDULE-MISSED", f"{DECLARING}:refuse_default_missed", "it is never required")
def _(_real, _workflow, _target):
    return None


@breaks("RUN-SCHEDULE-OVERLAP", f"{PLACING}:find_open_run", "a new schedule knows no run")
async def _(_real, *_arguments, **_options):
    return None


@breaks("RUN-SCHEDULE-KEPT", f"{KEEPING}:restore_schedule", "a schedule stays deleted")
async def _(_real, *_arguments):
    return None


@breaks("RUN-SCHEDULE-KEPT", f"{KEEPING}:Unwanted._delete_unless_stopped", "a pause is deleted")
async def _(real, unwanted, _state):
    return await real(unwanted, None)


@breaks("RUN-SCHEDULE-KEPT", f"{KEEPING}:_is_due_soon", "no worker gives way before a run")
def _(_real, _plan, _now):
    return False


@breaks("RUN-SCHEDULE-JITTER", "durable_flow.schedule._plan:offset_of", "runs start on time")
def _(real, name, _jitter):
    return real(name, None)


@breaks("RUN-SCHEDULE-RETRY", f"{ROUND}:Round._must_wait", "retried runs begin together")
async def _(real, this, step, plan):
    return not this._retries and await real(this, step, plan)


@breaks("RUN-SCHEDULE-BY-HAND", f"{ROUND}:Round._is_spared", "a regular run cancels a backfill")
def _(_real, _round, _last):
    return False


@breaks("RUN-SCHEDULE-STOP", f"{ROUND}:Round._drop_backfills", "a backfill goes on")
async def _(_real, _round, *, has_plan):
    return None


@breaks("RUN-SCHEDULE-ZONE", f"{ROUND}:find_offsets", "only the present zone counts")
async def _(_real, *_arguments):
    return ()


@breaks("RUN-SCHEDULE-MOVE", f"{PLACING}:move_schedule", "a schedule stays in its first queue")
async def _(_real, *_arguments):
    return None


@breaks("RUN-SCHEDULE-CANCELLED", f"{PLACING}:read_memo", "an expired schedule begins anew")
async def _(_real, *_arguments):
    return None


@breaks("RUN-TYPED-KEY", "durable_flow.blocking:id_from", "a key after an id is ignored")
def _(real, call, workflow, key):
    return workflow if isinstance(workflow, str) else real(call, workflow, key)


@breaks(
    "RUN-DEFAULT-RETRY",
    "durable_flow.runtime._engine.steps.steps:Steps.set_default_retry",
    "no step gets it",
)
def _(_real, _steps, _retry):
    return None


@breaks(
    "RUN-DEFAULT-RETRY",
    "durable_flow.runtime._engine.steps.steps:Steps.step",
    "None does not opt out",
)
def _(real, steps, key, function, args, returns, options):
    given = {name: value for name, value in options.items() if value is not None}
    return real(steps, key, function, args, returns, given)


@breaks("RUN-VERSION", f"{VERSIONS}:choose_version", "each pass takes the newest version")
def _(_real, function, *_):
    return function


@breaks("RUN-VERSION-TRIED", f"{VERSIONS}:choose_version", "a lost first step does not count")
def _(real, function, workflow, records, beginning):
    return real(function, workflow, records, beginning._replace(was_tried=False))


@breaks("RUN-WORK-VERSION", f"{VERSIONS}:choose_version", "a missing version is replaced")
def _(real, function, workflow, records, beginning):
    return real(function, workflow, records, beginning._replace(version=None))
