"""The calls of `then`: how a request describes them, and how the key's workflow makes them.

[RUN-ENTITY-THEN] The line makes the calls of a request that has returned: once each, in order,
    before the next request, and before `ask` returns. A request that is refused, has failed or is
    skipped makes none. The ids come from the request, its arrival and the position of the call.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Never, cast

from durable_core.contract import Durable
from durable_core.errors import Misconfigured, NotAsked, shortened
from durable_flow.context._carry import starts_carry
from durable_flow.entities._erasing.receipts import erase_requests
from durable_flow.entities._errors import BadKey
from durable_flow.entities._records.answers import answer_of
from durable_flow.entities._records.forms import (
    ONCE,
    Call,
    Report,
    RequestInput,
    line_of,
    open_letter,
)
from durable_flow.entities._request.draft import RequestNotes
from durable_flow.entities._sending.address import Address, Letter
from durable_flow.entities._sending.queues import queue_for_new_key
from durable_flow.jobs._decorator import NO_RETRY
from durable_flow.jobs._enqueuing import KeyKind, Request
from durable_flow.jobs._job import Job
from durable_flow.runtime import client
from durable_flow.runtime._interface.clients import blaming
from durable_flow.runtime.history.starts import StartOptions
from durable_flow.workflows import Key, Workflow

_TIMES = ("delay", "deadline", "ahead")  # start options whose values JSON cannot hold


def describe_call(
    key: str,
    queue: str | None,
    target: object,
    args: Sequence[object],
    kwargs: Mapping[str, object],
) -> Call:
    """Checks a call of `then`, and returns its stored form.

    `key` is unique for the call, and `queue` is the default queue for its target.
    """
    if isinstance(target, Job):
        return _describe_job(key, cast("Job[..., object, object]", target), args, kwargs)
    if issubclass(type(target), Workflow) and len(args) <= 1 and not kwargs:
        workflow = cast("Workflow[object, object]", target)
        started = workflow.id(key)
        value = workflow._checked(started, args[0] if args else None)  # pyright: ignore[reportPrivateUsage]
        return Call(kind="start", id=started, value=value, options={"queue": queue})
    # `Entity` cannot be imported here, because its module imports this one.
    address = getattr(target, "_address", None)
    if isinstance(address, Address) and len(args) == 2 and not kwargs:
        return _describe_message(key, queue, address, cast("Key", args[0]), args[1])
    raise Misconfigured(
        f"then() cannot call {shortened(target)} like this: write then(job, *arguments), "
        "then(workflow, input) or then(entity, key, message). Put @job on a plain function"
    )


def _describe_message(
    once: str, queue: str | None, address: Address, key: Key, message: object
) -> Call:
    try:
        address.request(key, once)
    except ValueError as refused:
        raise BadKey(str(refused)) from None
    letter = address.letter(key, message, once, is_passed_on=True)
    value = {ONCE: letter.once, "message": letter.message}
    call = Call(kind="send", id=letter.line, value=value, options={"queue": letter.queue or queue})
    return {**call, "may_move": True} if queue and not letter.queue else call


def _describe_job(
    key: str, job: Job[..., object, object], args: Sequence[object], kwargs: Mapping[str, object]
) -> Call:
    declared = job._workflow  # pyright: ignore[reportPrivateUsage]
    given = job._options  # pyright: ignore[reportPrivateUsage]
    if declared.settings.retry is NO_RETRY:
        raise Misconfigured(
            f"the job {job.__name__} has no retry=, so one error would drop what the state says "
            "is done: write @job(retry=Retry.forever()), or Retry(attempts=1) if you mean that"
        )
    if given.connection is not None:
        raise Misconfigured(f"then() enqueues {job.__name__} itself: leave out connection=")
    keyed = job.options(key=key) if given.key is None else job
    _, request = keyed._prepare(args, kwargs)  # pyright: ignore[reportPrivateUsage]
    options: dict[str, object] = {**request.options}
    options["queue"] = options.get("queue") or declared.queue  # never the entity's queue
    for name in _TIMES:
        time = options.get(name)
        if isinstance(time, timedelta):
            options[name] = time.total_seconds()
        elif isinstance(time, datetime):
            options[name] = time.isoformat()
    rest: list[object] = [request.positional, request.needs_note, request.key_kind.name, key]
    return Call(
        kind="enqueue", id=request.workflow, value=request.arguments, options=options, job=rest
    )


def stored_call(records: RequestNotes, call: Call) -> Call:
    """Returns a call as it is read back. Raises: `NotEncodable`."""
    given = open_letter(call["value"])[1]["value"] if call["kind"] == "send" else call["value"]
    with blaming(records.checkpointer, records.workflow, {"then": given}):
        return cast("Call", records.as_stored("then", call))


def with_answer(report: Report, request: str, given: RequestInput, outcome: object) -> Report:
    """Adds a last call to a report, which delivers the answer if `run.ask` sent the message."""
    if "message" not in given or "asker" not in given["message"]:
        return report
    asker, notice = given["message"]["asker"]
    value = [notice, answer_of(request, outcome, report)]
    call = Call(kind="answer", id=asker, value=value, options={})
    return {**report, "then": [*report.get("then", ()), call]}


def describe_erasure(request: str, ticket: str) -> Call:
    """Returns the last call of a request that has called `end_entity(erase=True)`."""
    return Call(kind="erase", id=line_of(request), value=ticket, options={})


async def make_call(store: Durable[Never], call: Call, context: Mapping[str, object]) -> None:
    """Writes one call to the store. Its id is fixed, so a repeat adds nothing."""
    options = _start_options(call["options"])
    with starts_carry(lambda _workflow: call.get("context", context)):
        if call["kind"] == "send":
            once, message = open_letter(call["value"])
            is_to_itself = call.get("is_to_itself", False)
            queue = options.get("queue")
            if not is_to_itself and (queue is None or call.get("may_move")):
                queue = await queue_for_new_key(store, call["id"], queue)
            await Letter(call["id"], str(once), message, queue, is_to_itself).post(store)
        elif call["kind"] == "start":
            await client.start(store, call["id"], call["value"], **options)
        elif call["kind"] == "answer":
            notice, answer = cast("tuple[str, object]", call["value"])  # from `with_answer`
            with suppress(NotAsked):  # the workflow has ended, or was deleted
                await store.arrive(call["id"], notice, answer, asked=True)
        elif call["kind"] == "erase":
            await erase_requests(store, call["id"], str(call["value"]))
        else:
            positional, needs_note, kind, once = cast(
                "tuple[list[str], bool, str, str]", call.get("job")
            )
            arguments = cast("Mapping[str, object]", call["value"])  # from `_describe_job`
            request = Request(call["id"], arguments, positional, needs_note, KeyKind[kind], options)
            await replace(request, enqueued_by=call.get("enqueued_by")).write(store, once)


def _start_options(stored: Mapping[str, object]) -> StartOptions:
    options = dict(stored)
    for name in _TIMES:
        time = options.get(name)
        if isinstance(time, int | float):
            options[name] = timedelta(seconds=time)
        elif isinstance(time, str):
            options[name] = datetime.fromisoformat(time)
    return cast("StartOptions", options)  # `_describe_job` has stored `StartOptions`
