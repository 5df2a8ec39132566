"""The transaction of a `TestCase`, and `start_next` inside that transaction.

A separate commit would outlast the test, or wait for the test's lock. No worker and no other caller
sees the test's runs, so the runs stay open and need no counter.
"""

from typing import Unpack, cast

from django.db import transaction
from django.db.backends.base.base import BaseDatabaseWrapper

from durable_core.backend.settings import check_switch
from durable_core.contract import Client, JoinedReader
from durable_flow._bridge.targets import AnyWorkflow
from durable_flow.runtime._interface.clients import describe_start
from durable_flow.runtime.history.starts import StartOptions
from durable_flow.workflows import Key, Started, Workflow
from durable_flow.workflows._numbered import REPLACED, check_fixed_key, key_of_run


def blocks_of(connection: BaseDatabaseWrapper) -> list[object]:
    """Returns the open atomic blocks, outermost first."""
    blocks: list[object] = vars(connection)["atomic_blocks"]
    return blocks


def is_of_test(block: object) -> bool:
    """Returns whether a block belongs to a `TestCase`, as Django does for `durable=True`."""
    return bool(getattr(block, "_from_testcase", False))


def block_of_test(alias: str) -> transaction.Atomic:
    """Returns an atomic block that counts as one of a `TestCase`."""
    block = transaction.atomic(using=alias)
    vars(block)["_from_testcase"] = True
    return block


async def start_next_in_test(
    workflow: Workflow[object, object],
    client: Client,
    key: Key,
    value: object = None,
    /,
    *,
    replace: bool = False,
    **options: Unpack[StartOptions],
) -> Started:
    """Does `Workflow.start_next` for a client that has joined a test's transaction."""
    number = await _last_number(workflow, client, key)
    last = key_of_run(workflow.id(key), number)
    is_open = await _exists(client, workflow.id(last))
    check_switch("replace", replace)
    if is_open and not replace:
        workflow.check_input(workflow.id(key), value)
        describe_start(workflow.id(key), value, options)  # called only to validate the options
        return Started(last, is_new=False)
    new = key_of_run(workflow.id(key), number + 1)
    await workflow.start(client, new, value, **options)
    if is_open:
        await workflow.cancel(client, last, REPLACED)
    return Started(new, is_new=True)


async def current_in_test(workflow: AnyWorkflow, client: Client, key: Key) -> str:
    """Does `Workflow.current` for a client that has joined a test's transaction."""
    return key_of_run(workflow.id(key), await _last_number(workflow, client, key))


async def _last_number(workflow: AnyWorkflow, client: Client, key: Key) -> int:
    fixed = workflow.id(key)
    check_fixed_key(fixed)
    number = 0
    while await _exists(client, workflow.id(key_of_run(fixed, number + 1))):
        number += 1
    return number


async def _exists(client: Client, workflow: str) -> bool:
    # The joined clients of Postgres and SQLite both are readers.
    reader = cast("JoinedReader", client)
    return bool(await reader.last_records(workflow, 1))
