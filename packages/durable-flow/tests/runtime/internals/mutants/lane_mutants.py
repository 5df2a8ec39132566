"""The wrong engines for the lane of a pass, and for its timers."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

ORDER = "durable_flow.runtime._engine.order.order:Order"
TIMERS = "durable_flow.runtime._engine.order.timers:TimerOrder"


@breaks(
    "RUN-LOOP", "durable_flow.runtime._engine.lane.host:LoopHost.leave", "the loop stays wrapped"
)
def _(real, host):
    return None


@breaks("RUN-ORDER-TIMER", f"{TIMERS}.fire_new", "a timer that fires is not recorded")
def _(real, order, timer):
    order._lane.fire(timer)


@breaks(
    "RUN-ORDER-TIMER",
    "durable_flow.runtime._engine.order.outside_events:OutsideEvents.note_maybe_moved",
    "a moved sleep leaves its position to a later one",
)
def _(real, outside, timer):
    return False


@breaks(
    "RUN-ORDER-FAILED",
    "durable_flow.runtime._engine.order.recovery:Recovery.is_obsolete",
    "a retry waits for the former cancellations",
)
def _(real, recovery, event, ticket):
    return False


@breaks("RUN-ORDER-FAILED", f"{ORDER}._book", "a step that ends records what a failure has caused")
def _(real, order):
    order._recovery.unrecorded.clear()
    real(order)


@breaks("RUN-ORDER-TIMER", f"{TIMERS}.repeat", "a timer that fired does not fire again")
def _(real, order, timer):
    order._log.advance()


@breaks("RUN-ORDER-TIMER", f"{TIMERS}._may_fire", "a slow replay makes a step late")
def _(real, order):
    return lambda timer: True


@breaks(
    "RUN-ORDER-TICKS", "durable_flow.runtime.history._ticks:Ticks.ends_at", "each tick has an entry"
)
def _(real, ticks, index):
    return False


@breaks(
    "RUN-ORDER-CHANGED",
    "durable_flow.runtime._engine.order.changed_code:AddedCalls.has_waiting_step",
    "an added step loses its race",
)
def _(real, order):
    return False


@breaks(
    "RUN-SUSPEND-LISTEN",
    "durable_flow.runtime._engine.listening.listening:Listening._with_news",
    "it stays deaf",
)
def _(real, listening):
    return []


@breaks(
    "RUN-LISTEN-TIMER",
    "durable_flow.runtime._engine.listening.listening:Listening._expire",
    "a timer does not look at the store first",
)
async def _(real, listening, call, due, *, was_due):
    return None


@breaks(
    "RUN-LISTEN-TIMER",
    "durable_flow.runtime._engine.listening.timers:TimerDelay._has_returning_rival",
    "a timer of asyncio does not wait for what the poll has found",
)
def _(real, delay):
    return False


@breaks(
    "RUN-SUSPEND-LISTEN",
    "durable_flow.runtime._engine.listening.revived:RevivedChild.poll_soon",
    "nobody asks for the end of a revived child",
)
def _(real, child):
    return None


SIBLINGS = "durable_flow.runtime._engine.children.siblings"


@breaks("RUN-CHILD-SIBLINGS", f"{SIBLINGS}:_siblings_of", "a failure overtakes the steps")
def _(real, calls, failing):
    return set()


@breaks("RUN-CHILD-SIBLINGS", f"{SIBLINGS}:_handles_failure", "a supervisor waits for the steps")
def _(real, task):
    return False


@breaks(
    "RUN-LISTEN-OVERTAKING",
    "durable_flow.runtime._engine.listening.listening:Listening.check_overtaking",
    "a compensation overtakes its step in silence",
)
def _(real, listening, key):
    return None


@breaks(
    "RUN-LISTEN-COST",
    "durable_flow.runtime._engine.listening.watch:Watch._poll_by_signs",
    "every pass polls",
)
async def _(real, watch, passes):
    watch._poll(passes)
    return True


@breaks(
    "RUN-SUSPEND-HEAP",
    "durable_flow.runtime._introspection.heap:Heap.settle",
    "every wait walks the heap",
)
def _(real, heap, shared):
    return None


@breaks(
    "RUN-ORDER-CHANGED",
    "durable_flow.runtime._engine.order.old_history:OldHistory.pause_for_added",
    "an added step delays an inline return",
)
def _(real, order, ticket):
    return None


@breaks(
    "RUN-LOOP-WRAPPED",
    "durable_flow.runtime._introspection.owners:note_wrapper",
    "a wrapper counts as the application's code",
)
def _(real, code):
    return None


@breaks(
    "RUN-LOOP-WRAPPED",
    "durable_flow.runtime._engine.lane.timers:Timers.choose_origin",
    "a timer is not found under the name of its wrapper",
)
def _(real, timers, origin, former):
    return origin


@breaks(
    "RUN-LOOP-WRAPPED",
    "durable_flow.runtime._engine.lane.wrapped_tasks:_Closer.__call__",
    "a call whose task never began counts as forgotten",
)
def _(real, closer, task):
    return None


@breaks(
    "RUN-LOOP-ONLOOKER",
    "durable_flow.runtime._engine.lane.onlookers:Onlooker.__call__",
    "a tool retrieves the exception",
)
def _(real, onlooker, future):
    onlooker.callback(future)


@breaks(
    "RUN-LOOP-ONLOOKER",
    "durable_flow.runtime._engine.lane.onlookers:mark_onlookers",
    "a factory's callback counts as the workflow's",
)
def _(real, task):
    return None


@breaks(
    "RUN-LOOP",
    "durable_flow.runtime._engine.lane.wait_tasks:create_wait_task",
    "a task factory makes the task of a wait",
)
def _(real, loop, create, is_eager):
    return create() if loop.get_task_factory() else real(loop, create, is_eager)


@breaks(
    "RUN-WORK-SENTRY-TASKS",
    "durable_flow.runtime._functions.sentry:_drop_report_of_task",
    "a retry is reported as a crash",
)
def _(real, event, exception):
    return event


@breaks(
    "RUN-GROUP-ORDER",
    "durable_flow.runtime._introspection.groups:_calling_group",
    "a group cancels in the order of a set",
)
def _(real):
    return None
