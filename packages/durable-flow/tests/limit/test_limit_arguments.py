"""A `limit` function cannot change what its job or workflow gets."""

import threading
from dataclasses import dataclass

import pytest

from durable_core import Finished
from durable_flow import workflow
from durable_flow.limit import Limit
from durable_flow.runtime import Run


def first_of(hosts):
    return Limit(hosts.pop(0), at_once=1)


def complete(hosts: list[str]) -> list[str]:
    return hosts


def with_default(hosts, region="eu") -> list[str]:
    return hosts


@pytest.mark.parametrize("function", [complete, with_default])
def test_a_job_gets_what_was_enqueued(either, function):
    job = either.declare(function, limit=first_of)
    handle = job.delay(["one", "two"])
    either.settle(job)
    assert handle.result() == Finished(["one", "two"])


def test_a_default_is_not_copied(bench):
    unset = threading.Lock()
    seen = []

    @bench.declare(limit=lambda hosts, region: seen.append(region))
    def deploy(hosts, region=unset):
        pass

    deploy.delay(["one"])
    bench.settle(deploy)
    assert seen == [unset, unset]  # at `delay`, and in the worker


@dataclass
class Fleet:
    hosts: list[str]

    def __post_init__(self):
        self.lock = threading.Lock()  # which `deepcopy` refuses


def test_a_workflow_gets_what_it_was_started_with(bench):
    @workflow(limit=first_of)
    async def plain(run: Run, hosts=None) -> list[str]:
        return hosts

    @workflow(limit=lambda fleet: first_of(fleet.hosts))
    async def typed(run: Run, fleet: Fleet) -> list[str]:
        return fleet.hosts

    bench.start(plain, 1, ["one", "two"])
    bench.start(typed, 1, Fleet(["three", "four"]))
    bench.settle(plain, typed)
    assert bench.result(plain, 1) == Finished(["one", "two"])
    assert bench.result(typed, 1) == Finished(["three", "four"])
