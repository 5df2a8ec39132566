"""A worker of 0.12 shares locks and quotas on Redis, and gives their keys a time to live."""

import asyncio
import sys

import pytest

import durable_core
from conformance.compatibility import dumps, shared_limits
from conformance.compatibility.cases import case_in_turn
from conformance.compatibility.releases import OF_CURRENT_FORMAT, ROOT
from durable_conformance import servers

RELEASES = [release for release in OF_CURRENT_FORMAT if release.version.startswith("0.12.")]
CASES = [case_in_turn(release, "redis") for release in RELEASES]


async def run_module(*arguments, environment):
    command = [sys.executable, "-m", *arguments]
    process = await asyncio.create_subprocess_exec(*command, cwd=ROOT, env=environment)
    assert await process.wait() == 0


class Deploy:
    """Workers of two versions on a server that evicts the keys that have a time to live."""

    def __init__(self, server, store, released):
        self.server, self.store = server, store
        self.released = released  # the environment of a process

    async def old(self, *new_workflows):
        await self._start(new_workflows)
        await run_module(shared_limits.__name__, self.server.url, environment=self.released)

    async def new(self, *new_workflows):
        await self._start(new_workflows)
        await shared_limits.work(self.server.url)

    async def _start(self, workflows):
        for workflow in workflows:
            await durable_core.start(self.store, workflow)

    async def having_run(self, step):
        """Returns the workflows that have run a step."""
        load = self.store.checkpointer.load
        listed = await self.store.workflows()
        return [one.workflow for one in listed if step in await load(one.workflow)]

    def expiring(self, pattern="*"):
        keys = self.server.call("KEYS", pattern)
        return [key for key in keys if self.server.call("PTTL", key) != -1]

    def evict(self):
        self.server.call("CONFIG", "SET", "maxmemory", 1)
        while self.expiring():  # it evicts some keys before each command
            pass
        self.server.call("CONFIG", "SET", "maxmemory", 0)


@pytest.fixture
async def deploy(release, checkout):
    with servers.redis(maxmemory_policy="volatile-lru") as server:
        async with durable_core.open(server.url) as store:
            yield Deploy(server, store, checkout(release).environment())


@pytest.mark.parametrize("release", CASES)
async def test_a_lock_passes_between_the_versions_and_survives_eviction(deploy):
    await deploy.old("order/1")
    assert deploy.expiring("*stock*")
    await deploy.new("order/2")
    deploy.evict()
    await deploy.old("order/3")
    assert await deploy.having_run("reserve") == ["order/1"]

    await durable_core.answer(deploy.store, "order/1", "paid", True)
    await deploy.new()
    deploy.evict()
    await deploy.old("order/4")
    assert await deploy.having_run("reserve") == ["order/1", "order/2"]

    await durable_core.answer(deploy.store, "order/2", "paid", True)
    await deploy.old()
    assert await deploy.having_run("reserve") == ["order/1", "order/2", "order/3"]

    for workflow in "order/3", "order/4":
        await durable_core.answer(deploy.store, workflow, "paid", True)
        await deploy.new()
    assert len(await deploy.having_run("outcome:")) == 4
    assert deploy.server.call("KEYS", "*stock*") == []


@pytest.mark.parametrize("release", CASES)
async def test_a_quota_counts_the_steps_of_both_versions_and_survives_eviction(deploy):
    await deploy.new("mail/1")
    await deploy.old("mail/2")
    assert deploy.expiring("*a day")
    await deploy.new("mail/3")

    deploy.evict()

    await deploy.old("mail/4")
    await deploy.new("mail/5")
    assert await deploy.having_run("send") == ["mail/1", "mail/2"]


@pytest.mark.parametrize("copier", ["old", "new"])
@pytest.mark.parametrize("release", CASES)
async def test_either_version_copies_the_limits(deploy, copier):
    await deploy.new("order/1", "mail/1", "mail/2")
    deploy.server.call("DEL", "{durable}:q:default:w")  # or the worker counts as running
    environment = deploy.released if copier == "old" else None

    with dumps.empty("postgres") as url:
        await run_module("durable_console", "copy", deploy.server.url, url, environment=environment)
        async with durable_core.open(url) as copied:
            taken = {one.name: one.taken for one in await copied.limits()}

    assert taken == {"mail, a day": 2, "stock, at once": 1}
