"""The features beside which a promise must hold. Each function changes a `Trial`."""

import asyncio
from contextlib import suppress
from functools import partial

from conformance.scenarios.times.trial import KEY, POLICY, SECOND, Catalogue, take
from durable_flow import Again, BlockingClient, Cancelled, Limit, Retry, Saga, Undone, WorkflowCache

SURROUNDINGS = surrounding = Catalogue()


@surrounding
def alone(trial):
    pass


# Other branches


async def _naps(run):
    for number in range(12):
        await run.sleep(f"sibling {number}", 3.1 * SECOND)


@surrounding
def beside_a_long_step(trial):
    trial.beside(lambda run: run.step("sibling", take, 45, cancellable=True))


@surrounding
def beside_sleeps(trial):
    trial.beside(_naps)


@surrounding
def beside_each(trial):
    trial.beside(lambda run: run.each("sibling", take, [3.1] * 24, at_once=2))


@surrounding
def beside_a_rate(trial):
    rate = Limit("other", per_minute=2)
    trial.beside(lambda run: run.each("sibling", take, [0.1] * 6, limit=rate))


@surrounding
def beside_retries(trial):
    trial.beside(lambda run: run.step("sibling", trial.fail, "sibling", retry=Retry()))


@surrounding
def beside_steps_in_a_group(trial):
    async def steps(run):
        for number in range(15):
            await run.step(f"sibling {number}", take, 3.1, retry=POLICY)

    @trial.wrap
    async def _(run, inner):
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(steps(run))
            tasks.create_task(inner())


@surrounding
def beside_a_saga_that_stops(trial):
    twice = Retry(first=4 * SECOND, attempts=2)

    @trial.beside
    async def _(run):
        with suppress(Undone):
            async with Saga(run) as saga:
                saga.undo("undo", take, 2)
                refusal = run.step("refused", trial.fail, "refused", retry=twice)
                await asyncio.gather(refusal, _naps(run))


# Limits


def _crowd(trial, limit, step_time):
    """The promise's step takes a limit that two other workflows keep busy for a minute or two."""

    async def use(run, left):
        await run.step("use", take, step_time, limit=limit)
        return Again(left - 1) if left else None

    user = trial.define("user", use)
    trial.actors.append(lambda: user.start_many(trial.store, {1: 20, 2: 20}))
    trial.step_options["limit"] = limit


@surrounding
def busy_limit(trial):
    _crowd(trial, Limit("busy", at_once=1), step_time=2)
    trial.slack = 25


@surrounding
def busy_rate(trial):
    _crowd(trial, Limit("busy", per_second=1), step_time=0)
    trial.slack = 15


@surrounding
def own_limit(trial):
    trial.step_options["limit"] = Limit("own", at_once=2)
    trial.slack = 4


@surrounding
def limit_of_the_workflow(trial):
    trial.workflow_options["limit"] = Limit("all", at_once=1, per_minute=1)


@surrounding
def in_a_hold(trial):
    async def held(run, inner):
        async with run.hold("lock", Limit("lock", at_once=1)):
            await inner()

    trial.wrap(held)
    waiter = trial.define("waiter", lambda run, _: held(run, lambda: run.step("use", take, 1)))
    trial.repeat(lambda: waiter.start(trial.store, round(trial.now())), times=3)


# Wakeups


@surrounding
def messages(trial):
    trial.repeat(trial.send)


@surrounding
def signals(trial):
    trial.repeat(lambda: trial.main.signal(trial.store, KEY, "other", 1, once=str(trial.now())))


@surrounding
def children(trial):
    child = trial.define("child", lambda run, number: run.sleep("nap", 2.3 * number * SECOND))
    trial.beside(lambda run: run.children("child", child, range(1, 9)))


@surrounding
def requests(trial):
    @trial.beside
    async def _(run):
        after = None
        for number in range(99):
            for entry in await run.receive(f"question {number}", str, after=after):
                after = entry.key
                await run.reply(entry, "fine")

    async def ask():
        await trial.main.ask(trial.store, KEY, "how", returns=str, timeout=SECOND)

    trial.repeat(ask, every=3.1, times=12)


@surrounding
def requests_cached(trial):
    requests(trial)
    cached(trial)


@surrounding
def repeated_start(trial):
    trial.repeat(trial.begin)


@surrounding
def repeated_start_ahead(trial):
    trial.start_options["ahead"] = 60 * SECOND
    repeated_start(trial)


@surrounding
def make_due(trial):
    trial.repeat(lambda: trial.store.scheduler.make_due(trial.id))


# The code around it


@surrounding
def in_a_saga(trial):
    @trial.wrap
    async def _(run, inner):
        async with Saga(run) as saga:
            saga.undo("undo", take, 0)
            await inner()


@surrounding
def in_a_child(trial):
    body = trial.body
    child = trial.define("inner", lambda run, _: body(run))
    trial.body = lambda run: run.child("inner", child, 1, 0)
    trial.repeat(trial.send, times=8)


@surrounding
def after_again(trial):
    async def iterate(run, number):
        if number == 2:
            return await trial.body(run)
        await run.sleep("round", 0.2 * SECOND)
        return Again(number + 1)

    trial.main = trial.define("main", iterate)


@surrounding
def cancel_in_a_shield(trial):
    trial.wrap(lambda run, inner: asyncio.shield(inner()))
    trial.repeat(trial.cancel)


@surrounding
def cancel_before_a_cleanup(trial):
    @trial.wrap
    async def _(run, inner):
        try:
            await run.awaiting("cancel", bool)
        except Cancelled:
            await inner()
            raise

    trial.at(0.1, trial.cancel)
    trial.repeat(trial.cancel)


@surrounding
def cancel_in_finally(trial):
    @trial.wrap
    async def _(run, inner):
        try:
            await run.step("work", take, 0)
        finally:
            await inner()

    trial.at(2.3, trial.cancel)


# Workers


@surrounding
def cached(trial):
    trial.worker_options["cache"] = WorkflowCache(min_records=0)


@surrounding
def restarts(trial):
    trial.worker_options["grace"] = 30 * SECOND
    trial.repeat(trial.restart_worker, every=6.7, times=8)


@surrounding
def second_worker(trial):
    trial.actors.append(trial.work)
    cached(trial)


@surrounding
def several_queues(trial):
    trial.worker_options["queues"] = ["default", "mail"]
    mail = trial.define("mail", lambda run, _: _naps(run))
    trial.actors.append(lambda: mail.start(trial.store, 1, queue="mail"))


@surrounding
def paused_queue(trial):
    trial.resumed_at = 130
    trial.at(2.5, lambda: trial.store.pause_queue("default"))
    trial.at(trial.resumed_at, lambda: trial.store.resume_queue("default"))


@surrounding
def paused_queue_cached(trial):
    paused_queue(trial)
    cached(trial)


# Jobs


def _as_job(trial, **key):
    """The promise's step is a job, which is enqueued again and again."""
    function, options = trial.as_job
    client = BlockingClient("sqlite:///never-opened.db")

    @client.job(name="job", **options, **trial.step_options)
    async def job(is_first: bool) -> None:
        if is_first:  # a waiting key has a second run
            await function()

    async def enqueue(is_first=False):  # as `delay` does, whose thread is not in virtual time
        handle, request = job.options(**key, **trial.start_options)._prepare((is_first,), {})
        trial.id = handle.id
        await request.write(trial.store)

    trial.main = job.workflow
    trial.workflows.append(job.workflow)
    trial.begin = partial(enqueue, is_first=True)
    trial.repeat(enqueue, times=12)


@surrounding
def job_with_a_key(trial):
    _as_job(trial, key=KEY)


@surrounding
def job_with_two_limits(trial):
    busy_limit(trial)
    tenant = Limit("tenant", at_once=1, per_second=1)
    trial.step_options["limit"] = (tenant, trial.step_options["limit"])
    job_with_a_key(trial)


@surrounding
def job_with_a_waiting_key(trial):
    _as_job(trial, waiting_key=KEY)


@surrounding
def job_with_a_waiting_key_and_a_limit(trial):
    busy_limit(trial)
    job_with_a_waiting_key(trial)
