"""Wrong plain workflows, typed workflows, blocking clients and worker commands."""

from dataclasses import replace

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks(
    "RUN-BLOCKING",
    "durable_flow.workflows._workflow_thread:_Variables.follow",
    "steps do not see the workflow's context variables",
)
def _(_real, _variables, _context):
    return None


@breaks(
    "RUN-BLOCKING-ENDS",
    "durable_flow.workflows._workflow_thread:WorkflowThread._begin_unwinding",
    "a worker waits for a stuck thread",
)
def _(_real, _thread):
    return None


PARKING = "durable_flow.workflows._parking:Parking"


@breaks("RUN-BLOCKING-CACHED", f"{PARKING}.find_obstacle", "a parked thread keeps its lock")
def _(real, parking, _find_guarded_line):
    return real(parking, lambda: None)


@breaks("RUN-BLOCKING-CACHED", f"{PARKING}.leave", "a thread that has ended counts as parked")
def _(_real, _parking):
    return None


@breaks(
    "RUN-BLOCKING-CACHED",
    "durable_flow.runtime._engine.passes.keeping:Keeping._failure_beside",
    "a collected failure waits for a signal",
)
def _(_real, _keeping, _tasks):
    return None


@breaks(
    "RUN-READ-AHEAD",
    "durable_flow.runtime._engine.passes.read_ahead:ReadAhead.catch_up",
    "the run does not learn of replayed steps",
)
def _(_real, _ahead):
    return None


@breaks(
    "RUN-READ-AHEAD",
    "durable_flow.runtime._engine.passes.read_ahead:ReadAhead._result_under",
    "a value outranks a failure",
)
def _(_real, ahead, key):
    return ahead._records[key]


@breaks(
    "RUN-THREAD-TURN",
    "durable_flow.runtime._engine.passes.read_ahead:ReadAhead._pause_other_branches",
    "other branches run beside the thread",
)
def _(_real, _ahead):
    return None


@breaks("RUN-TYPED", "durable_flow.workflows:Workflow.check_input", "any input is stored")
def _(_real, _function, _workflow, _value):
    return None


@breaks(
    "RUN-CLIENT",
    "durable_flow._bridge.store_thread:refuse_event_loop",
    "a call stops the event loop",
)
def _(_real, **_options):
    return None


@breaks(
    "RUN-CLIENT-FORK",
    "durable_flow._bridge.store_thread:StoreThread.before_fork",
    "the open store crosses a fork",
)
def _(_real, thread):
    thread._lock.acquire()


@breaks(
    "RUN-CLIENT-FOLDER",
    "durable_flow._bridge.folder:Folder.keep_opened",
    "a fork lets a relative path follow the working directory",
)
def _(_real, _folder):
    return None


@breaks(
    "RUN-CLIENT-EXIT",
    "durable_flow._bridge.store_thread:_Session.close",
    "closing waits for every write",
)
def _(real, session):
    real(session)
    session._join(600)
    return True


@breaks(
    "RUN-COMMAND",
    "durable_flow.worker._targets:load_workflows",
    "only the first target is loaded",
)
def _(real, targets):
    return real(targets[:1])


@breaks(
    "RUN-COMMAND-TAKEOVER",
    "durable_flow.worker._processes.takeover:Takeover.end",
    "the lost attempt is not counted",
)
def _(real, takeover, turn):
    return real(takeover, replace(turn, attempt=turn.attempt - 1))


@breaks(
    "RUN-CLIENT-SERVER",
    "durable_flow._bridge.store_thread:_check_not_inherited",
    "an inherited SQLite file is opened again",
)
def _(_real, _url):
    return None
