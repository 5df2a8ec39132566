"""The wrong entities of `test_flow_mutants.py`."""

import asyncio
from contextlib import nullcontext
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from unittest.mock import AsyncMock, patch
from uuid import uuid4

from durable_core import GiveUp, Retry
from durable_core.contract import Wait
from durable_flow._history.entities import PUT_OFF
from durable_flow.runtime.history._entities import ENDING, REPORT, report_address
from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

ENTITIES = "durable_flow.entities"
STORED = "durable_flow._history.entities"
ASKING = f"{ENTITIES}._asking:Asking"
BATCHES = f"{ENTITIES}._batches:Batches"
HELD_UP = f"{ENTITIES}._held_up:HeldUp"
KEYS = "durable_flow._history.entity_keys"
HANDLING = f"{ENTITIES}._handling:Handling"
LINE = f"{ENTITIES}._line:LinePass"
LOSSES = f"{ENTITIES}._losses:Losses"
MESSAGES = f"{ENTITIES}._messages:Messages"
MOVED = f"{ENTITIES}._moved_steps"
QUESTION = f"{ENTITIES}._questions:OpenQuestion"
QUEUES = f"{ENTITIES}._queues"
REQUEST = f"{ENTITIES}._request:Request"
STARTS = f"{ENTITIES}._starts:Starts"
STATES = f"{ENTITIES}._state:States"
THREAD = f"{ENTITIES}._request_thread:RequestThread"
TIMERS = f"{ENTITIES}._timers:Timers"
TIMER_INDEX = f"{ENTITIES}._timer_index"
WORKERS_TURN = "durable_flow.runtime.worker._features.workers_turn"
WORKFLOW_ASK = f"{ENTITIES}._workflow_asks:WorkflowAsk"


@breaks("RUN-ENTITY-ASK", f"{MESSAGES}.are_equal", "compare=False does not count")
def _(_real, _messages, first, second):
    return first == second


@breaks(
    "RUN-ENTITY-CANCEL",
    "durable_flow.runtime.history._entities:ignores_cancel",
    "it always applies",
)
@breaks("RUN-ENTITY-CANCEL", f"{REQUEST}._has_begun_work", "it skips after a step")
@breaks("RUN-ENTITY-CANCEL", f"{REQUEST}._skip_if_cancelled", "it never skips")
@breaks("RUN-ENTITY-REFUSE", f"{REQUEST}._has_begun_work", "a bad key refuses after a step")
def _(*_):
    return False


@breaks(
    "RUN-ENTITY-CANCEL",
    "durable_flow.runtime.history._entities:ignores_cancel",
    "give_up is ignored",
)
@breaks("RUN-ENTITY-ASK", f"{MESSAGES}.are_equal", "any message gets the reply")
@breaks("RUN-ENTITY-DEPLOY", f"{TIMERS}.is_listed", "a dropped timer fires")
def _(*_):
    return True


@breaks(
    "RUN-ENTITY-COMMIT", "durable_flow.runtime._operations.entities:end_request", "it runs anew"
)
@breaks("RUN-ENTITY-DELETE", f"{ENTITIES}._deleting:_settle", "the calls that are owed are lost")
@breaks("RUN-ENTITY-DELETE", f"{ENTITIES}._deleting:delete_requests", "the receipts stay")
@breaks("RUN-ENTITY-THEN", f"{ASKING}._wait_for_calls", "ask returns before the calls")
async def _(*_):
    return 0


@breaks(
    "RUN-ENTITY-COMMIT",
    "durable_flow.runtime.worker._features.entities:Request._commit",
    "the line gets no report",
)
async def _(_real, request, finish):
    await request._notes.note(ENDING, {"outcome": finish.value, "report": request._handover.report})
    return finish


@breaks("RUN-ENTITY-CONTEXT", f"{ENTITIES}._calls:make_call", "calls have no context")
async def _(real, store, call, _context):
    await real(store, call, {})


@breaks("RUN-ENTITY-CONTEXT", f"{TIMERS}._describe_new", "a timer has no context")
def _(real, timers, records, timer, fired):
    real(timers, records, timer, fired)
    timer.pop("context", None)


@breaks("RUN-ENTITY-DEADLINE", f"{ENTITIES}._arrivals:Arrivals.of", "the worker's clock decides")
@breaks("RUN-ENTITY-TIME", f"{ENTITIES}._arrivals:Arrivals.of", "it is the time of the turn")
async def _(_real, arrivals, *_):
    return arrivals._records.claim.now()


@breaks("RUN-ENTITY-END", f"{HANDLING}._saved", "an unchanged new state is kept")
def _(real, request, state):
    return real(request, state) or {"state": state.default, "timers": []}


@breaks("RUN-ENTITY-END", f"{ENTITIES}._current:CurrentRequest.end_entity", "the state stays")
@breaks("RUN-ENTITY-MESSAGE", f"{MESSAGES}._refuse_other_class", "a typo runs another class")
@breaks("RUN-ENTITY-MESSAGE", f"{MESSAGES}._refuse_mistyped", "a typo gets the default")
@breaks("RUN-ENTITY-WARN", f"{ENTITIES}._state:_warn_of_size", "nothing is logged")
@breaks("RUN-ENTITY-WHOLE", f"{LOSSES}._loss_of_attribute", "an excluded field is reset")
@breaks("RUN-ENTITY-WHOLE", f"{LOSSES}._loss_of_class", "a subclass becomes its base")
@breaks("RUN-ENTITY-WHOLE", f"{ENTITIES}._losses:_read_alone", "a part under Any is not looked at")
@breaks("RUN-ENTITY-WHOLE", f"{ENTITIES}._losses:_loss_in_output", "a serializer drops a field")
@breaks("RUN-ENTITY-WHOLE", f"{LOSSES}._is_from_reading", "a derived attribute is refused")
@breaks("RUN-ENTITY-WHOLE", f"{ENTITIES}._losses:_loss_of_container", "a default is forgotten")
@breaks("RUN-ENTITY-WHOLE", f"{ENTITIES}._shared:Shared.find_change", "all keys share a list")
@breaks("RUN-ENTITY-SPIN", f"{TIMERS}._describe_new", "timers in a row are not counted")
def _(*_):
    pass


@breaks(
    "RUN-ENTITY-FAILURE",
    "durable_flow.runtime._engine.steps.steps:Steps.set_default_retry",
    "steps give up",
)
def _(real, steps, _retry):
    real(steps, Retry(attempts=3))


@breaks("RUN-ENTITY-FAILURE", f"{HANDLING}._refusal_in", "a bug refuses the message")
@breaks("RUN-ENTITY-REFUSE", f"{HANDLING}._refusal_in", "a timer can be refused")
def _(_real, _request, error):
    return error.reason if isinstance(error, GiveUp) else str(error)


@breaks("RUN-ENTITY-FIELDS", f"{STATES}._foreign_fields", "unknown fields are dropped")
def _(*_):
    return {}


@breaks("RUN-ENTITY-DEFAULT", f"{STATES}._refuse_change", "a request books on the default")
@breaks("RUN-ENTITY-DEFAULT", f"{STATES}.check_fields", "replay passes a lost field")
def _(*_):
    return None


@breaks("RUN-ENTITY-RENAMED", f"{ENTITIES}._former_fields:FormerFields.rename", "it is ignored")
def _(_real, _former, stored):
    return stored


@breaks("RUN-ENTITY-FIELDS", f"{STATES}.close", "a renamed field is kept")
def _(real, states, records, state):
    stored = real(states, records, state)
    return {**state.foreign, **stored} if state.foreign else stored


@breaks("RUN-ENTITY-ID", f"{STORED}:once_in", "it ends at a slash")
def _(real, request):
    return real(request).partition("/")[0]


@breaks("RUN-ENTITY-LINE", "durable_core.backend._thresholds:copying", "copies have a size limit")
def _(*_):
    return nullcontext()


@breaks("RUN-ENTITY-LINE", f"{ENTITIES}._turns:idle_wait", "an idle line has a wakeup")
def _(real, saved):
    wait = real(saved)
    return Wait(wait.kind, wait.key, wait.due or datetime.fromisoformat("2030-01-01T01:00Z"))


@breaks("RUN-ENTITY-MESSAGE", f"{MESSAGES}.wrap", "a wrong message is stored")
def _(real, messages, workflow, message, **options):
    if isinstance(message, str):
        return {"value": message}
    return real(messages, workflow, message, **options)


@breaks("RUN-ENTITY-MESSAGE", f"{MESSAGES}.unwrap", "the first class that fits is taken")
def _(real, messages, workflow, message):
    renamed = {**message, "kind": next(iter(messages._kinds))} if "kind" in message else message
    return real(messages, workflow, renamed)


@breaks("RUN-ENTITY-MESSAGE", f"{MESSAGES}.warn_of_lost_fields", "other values are tried")
def _(real, messages, message, argument, request):
    if isinstance(message["value"], dict):
        messages._understood(message, dict.fromkeys(message["value"]))
    real(messages, message, argument, request)


@breaks("RUN-ENTITY-MESSAGE", f"{ENTITIES}._address:blaming", "an error shows the envelope")
def _(*_):
    return nullcontext()


@breaks("RUN-ENTITY-NEW", f"{STATES}._reread", "a default that varies is not recorded")
def _(_real, states, records, _stored):
    return _EqualToAll()


class _EqualToAll:
    __hash__ = None

    def __eq__(self, other):
        return True


@breaks("RUN-ENTITY-ONCE", f"{ENTITIES}._address:Letter.post", "the inbox takes a repeat")
async def _(real, letter, client, **_):
    return await real(letter, client, is_new=True)


@breaks(
    "RUN-ENTITY-ONCE",
    "durable_flow._history.entities:open_letter",
    "each message has a new request",
)
def _(real, sent):
    return None, real(sent)[1]


@breaks("RUN-ENTITY-HIDDEN", f"{ENTITIES}._address:Letter._inbox_id", "it hashes the message")
def _(real, letter, _client):
    return real(letter, None)


@breaks("RUN-ENTITY-ORDER", f"{LINE}._is_open", "a wakeup ends the wait for a request")
async def _(_real, line_pass, _line, turn):
    await line_pass._records.note(REPORT + turn["ticket"], {})
    return False


@breaks("RUN-ENTITY-SKIPPED", f"{LINE}._put_off", "a skipped timer counts as fired")
async def _(real, line_pass, line, turn):
    await line_pass._records.note(PUT_OFF + turn["ticket"], {**line.saved(), "timers": []})


@breaks("RUN-ENTITY-SPIN", f"{ENTITIES}._timers:_time_of", "later timers count too")
def _(*_):
    return datetime.min


@breaks("RUN-ENTITY-STALL", f"{WORKERS_TURN}:delete_request", "it is not fenced")
async def _(_real, store, _records, request):
    await store.delete(request)


@breaks(
    "RUN-ENTITY-STALL",
    "durable_flow.runtime._engine.records.records:Records.check_claim",
    "a stale claim goes on",
)
@breaks(
    "RUN-ENTITY-STALL", "durable_flow.runtime._operations.entities:has_turn", "a late start runs"
)
async def _(*_):
    return True


@breaks(
    "RUN-ENTITY-STALL", "durable_flow.runtime._operations.entities:has_turn", "any report ends it"
)
async def _(real, store, request):
    line, report = report_address(request)
    return report not in await store.checkpointer.load(line) and await real(store, request)


@breaks("RUN-ENTITY-STATE", f"{STORED}:Line.saved", "only a restart shows a state")
def _(_real, line):
    memory = line.memory()
    return memory and memory["saved"]


@breaks("RUN-ENTITY-THEN", f"{ENTITIES}._current:CurrentRequest._key_of_next_call", "one id")
def _(*_):
    return "call"


@breaks("RUN-ENTITY-THEN", f"{STORED}:Line.calls_made", "calls that were made are made again")
def _(*_):
    return 0


@breaks("RUN-ENTITY-TIME", f"{ENTITIES}._turns:last_time", "it may decrease")
def _(*_):
    return None


@breaks("RUN-ENTITY-TIMER", f"{STORED}:pending_timers", "timers fire in the order of the list")
def _(real, saved):
    return sorted(real(saved), key=saved["timers"].index) if saved else []


@breaks("RUN-ENTITY-TIMER", f"{TIMERS}._stable_pairs", "timers may read a clock")
def _(_real, timers, records, state):
    from durable_flow.entities._messages import as_text

    return {(at, as_text(one)): (at, one) for at, one in timers._pairs(records, state)}


@breaks("RUN-ENTITY-TIMER", f"{TIMERS}.after_request", "a message renews a timer that has fired")
def _(real, timers, records, state, given, fired):
    return real(timers, records, state, given if fired else given | {"saved": None}, fired)


@breaks("RUN-ENTITY-KEYS", f"{KEYS}:_end_of_requests", "every request is read")
def _(_real, workflow):
    return workflow


@breaks("RUN-ENTITY-KEYS", f"{KEYS}:_end_of_requests", "it skips 7-x after 7")
def _(real, workflow):
    return real(f"{workflow}/")


@breaks("RUN-ENTITY-DEPLOY", f"{TIMER_INDEX}:_are_equal", "stored forms are compared")
@breaks("RUN-ENTITY-DEPLOY", f"{ENTITIES}._timers:left_to_other_code", "an old worker drops it")
@breaks("RUN-ENTITY-RUN-ASK-ANSWERED", f"{WORKFLOW_ASK}._spare_from_sagas", "a saga stops it")
@breaks("RUN-ENTITY-RUN-ASK-ANSWERED", f"{WORKFLOW_ASK}._warn_if_abandoned", "it is silent")
def _(*_):
    return None


@breaks("RUN-ENTITY-DEPLOY", f"{ENTITIES}._timers:left_to_other_code", "it is offered forever")
def _(real, timer, ticket, now):
    return real({**timer, "listed_at": now.isoformat()}, ticket, now)


@breaks("RUN-ENTITY-DEPLOY", f"{TIMER_INDEX}:_compared_parts", "uncompared fields count")
def _(real, value):
    return vars(value).values() if hasattr(value, "__dict__") else real(value)


@breaks("RUN-ENTITY-TIMER", f"{TIMER_INDEX}:_outline", "each is compared with each")
def _(*_):
    return 0


@breaks("RUN-ENTITY-RUN-ASK", f"{ENTITIES}._calls:with_answer", "the request sends no answer")
def _(_real, report, *_):
    return report


@breaks("RUN-ENTITY-RUN-ASK", f"{ENTITIES}._calls:with_answer", "the answer replaces then")
def _(real, report, *others):
    return real({**report, "then": []}, *others)


@breaks("RUN-ENTITY-RUN-ASK", "durable_flow._history.answers:_has_mark", "a reply passes for none")
def _(*_):
    return False


@breaks("RUN-ENTITY-RUN-ASK", f"{ENTITIES}._address:Address.letter", "a restore changes the once")
def _(real, address, key, message, _once):
    return real(address, key, message, uuid4())


@breaks("RUN-ENTITY-RUN-ASK", f"{QUESTION}.attempt", "it sends although it has the answer")
async def _(real, question):
    if question._notice in question._records:
        await question._letter.post(question._store, is_new=True)
    return await real(question)


@breaks("RUN-ENTITY-RUN-ASK", f"{QUESTION}._check_ancestors", "a child of a request asks")
@breaks("RUN-ENTITY-RUN-ASK-LOOK", f"{QUESTION}._owes_calls", "a late answer counts as deleted")
@breaks("RUN-ENTITY-RUN-ASK-LOOK", f"{QUESTION}._warn_if_held_up", "a held-up key is not logged")
async def _(*_):
    return None


@breaks("RUN-CROSSING", f"{QUESTION}._post", "the message of run.ask is a client's")
async def _(_real, question, **options):
    return await question._letter.post(question._store, **options)


@breaks("RUN-ENTITY-RUN-ASK-FAILOVER", f"{QUESTION}._note_look", "no write parts the two reads")
async def _(*_):
    return None


@breaks("RUN-ENTITY-RUN-ASK-FAILOVER", f"{QUESTION}._is_still_taken", "a lost request counts")
async def _(*_):
    return True


@breaks("RUN-ENTITY-QUEUE", f"{QUEUES}:queue_for_new_key", "a key gets the sender's queue")
async def _(_real, _client, _line, wanted=None):
    return wanted


@breaks("RUN-ENTITY-QUEUE", f"{QUEUES}:_refuse_if_new", "a key waits where nobody has it")
async def _(*_):
    return None


@breaks("RUN-ENTITY-QUEUE", f"{QUEUES}:_remember", "each message asks for the workers")
def _(*_):
    return None


@breaks("RUN-ENTITY-RUN-ASK-LOOK", f"{QUESTION}.snooze_wait", "it never looks by itself")
async def _(real, question, records):
    question._has_looked = True
    return await real(question, records)


@breaks("RUN-ENTITY-RUN-ASK-ANSWERED", f"{WORKFLOW_ASK}.reply", "a cancellation ends the wait")
async def _(real, ask):
    with patch.object(asyncio, "shield", lambda task: task):
        return await real(ask)


@breaks("RUN-ENTITY-RUN-ASK-ANSWERED", f"{WORKFLOW_ASK}.reply", "a cancelled workflow still asks")
async def _(real, ask):
    return await asyncio.shield(real(ask))


@breaks("RUN-ENTITY-ERASE", f"{ENTITIES}._receipts:erase_requests", "the requests stay")
async def _(*_):
    pass


@breaks("RUN-ENTITY-ERASE", f"{ENTITIES}._receipts:_has_turn", "a stalled worker erases later ones")
async def _(*_):
    return True


@breaks("RUN-ENTITY-ERASE", f"{STORED}:erases", "the line keeps its copies")
@breaks("RUN-ENTITY-ERASE", f"{ENTITIES}._current:CurrentRequest._check_erasure", "a message may")
def _(*_):
    return False


@breaks("RUN-ENTITY-CAPACITY", f"{STARTS}._start_ended", "the line retries the start")
async def _(_real, starts, start, _cause):
    return await starts._write_start(start)


@breaks("RUN-ENTITY-CAPACITY", f"{STARTS}._start_ended", "it runs without the state")
async def _(_real, starts, start, _cause):
    return await starts._write_start(replace(start, value={**start.value, "saved": None}))


@breaks("RUN-ENTITY-MISTYPED", f"{STARTS}._was_mistyped", "a typo uses up the id")
@breaks("RUN-ENTITY-PLACE", f"{ENTITIES}._place:pass_place_on", "a request goes to the end")
@breaks("RUN-ENTITY-HELD-UP", f"{HELD_UP}._read_if_open", "the backlog is always loaded")
async def _(*_):
    return None


@breaks("RUN-ENTITY-MISTYPED", f"{STARTS}._was_mistyped", "any skipped message frees its id")
async def _(real, starts, request, _message):
    return await real(starts, request, {"by_hand": True})


@breaks("RUN-ENTITY-MISTYPED", f"{STARTS}._was_mistyped", "a handled message frees its id")
async def _(_real, _starts, _request, message):
    return message.get("by_hand", False)


@breaks("RUN-ENTITY-PLACE", f"{ENTITIES}._address:Letter.post", "a message moves its key ahead")
async def _(real, letter, store, **options):
    entry = await real(letter, store, **options)
    await store.scheduler.make_due(letter.line, ahead=timedelta(hours=1))
    return entry


@breaks(
    "RUN-ENTITY-PLACE", "durable_flow.runtime._operations.entities:report_ending", "no way back"
)
async def _(real, store, request, ending, *_):
    return await real(store, request, ending)


@breaks("RUN-ENTITY-PLACE", f"{ENTITIES}._place:has_used_slice", "a key keeps its place forever")
@breaks("RUN-ENTITY-BATCH", f"{ENTITIES}._batches:_may_follow_timer", "messages overtake a timer")
@breaks("RUN-ENTITY-BATCH-FAILURE", f"{ENTITIES}._batches:count_alone", "a crash is forgotten")
@breaks("RUN-ENTITY-BATCH-FAIR", f"{BATCHES}.has_used_slice", "only commits count")
@breaks("RUN-ENTITY-BATCH-SEEN", f"{WORKERS_TURN}:WorkersTurn.announce", "observers hear nothing")
@breaks("RUN-ENTITY-NO-STEPS", f"{ENTITIES}._declaration:_check_form", "any function is taken")
def _(*_, **_options):
    return False


@breaks("RUN-ENTITY-HANG", f"{REQUEST}._may_hang", "it blocks each worker")
@breaks("RUN-ENTITY-HANG", f"{THREAD}._warn", "the log does not name it")
@breaks("RUN-ENTITY-CANCEL", f"{REQUEST}._skip_if_given_up", "it is called again")
@breaks("RUN-ENTITY-MOVED", f"{MOVED}:MovedSteps._was_lost_with_steps", "a crash hides a step")
@breaks("RUN-ENTITY-MOVED-HARMLESS", f"{MOVED}:MovedSteps._has_value", "a lookup holds it up")
def _(*_):
    return False


@breaks("RUN-ENTITY-MOVED", f"{MOVED}:MovedSteps._has_value", "any step passes for a lookup")
@breaks("RUN-ENTITY-MOVED", f"{MOVED}:_is_entity_without_steps", "a job may follow a value")
def _(*_):
    return True


@breaks(
    "RUN-ENTITY-MOVED",
    "durable_flow.runtime.worker._features.entities:Request.check_return",
    "it pays twice",
)
@breaks("RUN-ENTITY-MOVED", f"{MOVED}:MovedSteps.note_form", "only the start tells the form")
async def _(*_):
    pass


@breaks(
    "RUN-ENTITY-MOVED", "durable_flow.runtime.history._interruptions:read_interruptions", "unseen"
)
@breaks("RUN-ENTITY-BACKLOG", f"{LINE}._may_go_on", "the backlog does not count")
@breaks("RUN-ENTITY-BACKLOG", f"{STORED}:Line.reports", "large reports pile up")
def _(*_):
    return []


@breaks("RUN-ENTITY-HELD-UP", f"{HELD_UP}._read_if_open", "a report goes unnoticed")
async def _(_real, _held_up, checkpointer, line, _turn, wanted):
    return await checkpointer.excerpt(line, wanted)


@breaks("RUN-ENTITY-BATCH", f"{BATCHES}._until_repeat", "the function runs for a repeat")
async def _(_real, _batches, turns):
    return turns


@breaks("RUN-ENTITY-BATCH", f"{ENTITIES}._turns:Turns.starting_with", "each has its own commit")
def _(real, turns, line, first, _most):
    return real(turns, line, first, 1)


@breaks("RUN-ENTITY-BATCH", f"{BATCHES}._commit", "a refusal drops the changes before it")
async def _(real, batches, line, batch):
    saved = batch.drafts[-1].report.get("saved", line.saved())
    return await real(batches, line, replace(batch, saved=saved))


@breaks("RUN-ENTITY-BATCH", f"{BATCHES}.run", "a deletion waits for the backlog")
async def _(real, batches, *arguments):
    with patch.object(batches._records, "refresh", partial(asyncio.sleep, 0)):
        return await real(batches, *arguments)


@breaks("RUN-ENTITY-BATCH-FAILURE", f"{ENTITIES}._inline:run_inline", "a bug fails the line")
async def _(real, *arguments):
    if not await real(*arguments):
        raise KeyError
    return True


@breaks("RUN-ENTITY-BATCH-FAIR", f"{BATCHES}._draft", "a batch holds the event loop")
async def _(real, *arguments):
    with patch(f"{ENTITIES}._batches.sleep", AsyncMock()):
        return await real(*arguments)


@breaks("RUN-ENTITY-BATCH-SEEN", f"{ENTITIES}._inline:run_inline", "one scope of Sentry for all")
async def _(real, *arguments):
    with patch(f"{ENTITIES}._inline.scope_of_turn", nullcontext):
        return await real(*arguments)


@breaks("RUN-ENTITY-BATCH-SEEN", f"{ENTITIES}._line:Lines.run", "a wrapper is passed over")
async def _(real, lines, worker):
    worker.served = lines.entity
    return await real(lines, worker)


@breaks("RUN-ENTITY-NO-STEPS", f"{ENTITIES}._current:CurrentRequest.now", "it is the arrival")
def _(_real, request):
    return request.arrived_at


@breaks("RUN-ENTITY-ERASE-ASKED", f"{ENTITIES}._unread_replies:leave_to_caller", "a reply is lost")
@breaks("RUN-ENTITY-ERASE-ASKED", f"{ENTITIES}._unread_replies:mark_as_read", "a request stays")
@breaks("RUN-ENTITY-ERASE-ASKED", f"{ENTITIES}._unread_replies:run_cleanup", "it stays for good")
@breaks("RUN-ENTITY-ERASE-ASKED", f"{ASKING}._may_have_lost_request", "it is sent again")
async def _(*_):
    return False


@breaks("RUN-ENTITY-UNDO-SEND", f"{ENTITIES}._undo_sends:write_for_undo", "a refund is lost")
async def _(_real, client, write):
    return await write(client)
