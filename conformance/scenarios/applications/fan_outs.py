"""Workflows that do several things concurrently."""

import asyncio
from dataclasses import replace

from conformance.scenarios.applications.application import (
    DAY,
    HOUR,
    MINUTE,
    Applications,
    Setting,
    Story,
)
from conformance.scenarios.applications.world import Refused, service
from durable_core import Cancelled, Failed, Retry, StepFailed

APPLICATIONS = Applications()
application = APPLICATIONS.add
RETRY = Retry(first=MINUTE, attempts=3)
ITEMS = ("a", "b", "c")
ONE_REFUSED = Setting("one is refused", refused=["book b"])


def report_is_true(story: Story) -> None:
    if story.items("report"):
        assert story.items("report") == {str(len(story.items("mail")))}
        assert story.items("mail") == {"a", "c"}
    assert story.is_cancelled or story.items("report")


@application(report_is_true, Setting("one address is wrong", refused=["mail b"]))
async def newsletter(run):
    sent = await run.each(
        "mail",
        service.mail,
        ITEMS,
        at_once=2,
        return_failures=True,
        failures=(Refused,),
        retry=RETRY,
    )
    await run.step("report", service.report, sum(not isinstance(one, StepFailed) for one in sent))
    await run.sleep("bounces", DAY)
    return "sent"


def tickets_or_nothing(story: Story) -> None:
    if story.did("tickets"):
        assert story.items("book") == set(ITEMS)
        assert not story.items("unbook")
    else:
        assert story.items("book") <= story.items("unbook")
    assert all(story.in_order(f"book {item}", f"unbook {item}") for item in ITEMS)


def book_all(run):
    options = {"failures": (Refused,), "retry": RETRY}
    return [run.step(f"book {item}", service.book, item, **options) for item in ITEMS]


def fails_only_for_swallowing(story: Story) -> None:
    if isinstance(story.result, Failed) and not story.result.cancelled:
        assert story.is_cancelled
        assert story.result.reason.startswith("CancellationSwallowed")


def booked_or_refused(story: Story) -> None:
    """The workflow takes `Cancelled` for a success."""
    fails_only_for_swallowing(story)
    if story.did("tickets"):
        assert story.items("book") == set(ITEMS)


def tickets_or_nothing_or_refused(story: Story) -> None:
    """The workflow may raise a `StepFailed` that stands before a `Cancelled`."""
    fails_only_for_swallowing(story)
    tickets_or_nothing(story)


@application(booked_or_refused, Setting(may_fail=True))
async def tour_that_overlooks_cancelled(run):
    results = await asyncio.gather(*book_all(run), return_exceptions=True)
    if any(isinstance(result, Exception) for result in results):
        return "not booked"
    await run.step("tickets", service.tickets)
    return "booked"


@application(
    tickets_or_nothing_or_refused,
    Setting(),
    replace(ONE_REFUSED, may_fail=True),
    cleanups=["unbook"],
)
async def tour_that_raises_what_it_gathered(run):
    try:
        for result in await asyncio.gather(*book_all(run), return_exceptions=True):
            if isinstance(result, BaseException):
                raise result
        await run.step("tickets", service.tickets)
    except StepFailed, Cancelled:
        await asyncio.gather(*(run.step(f"unbook {one}", service.unbook, one) for one in ITEMS))
        return "not booked"
    return "booked"


@application(tickets_or_nothing, Setting(), ONE_REFUSED, cleanups=["unbook"])
async def tour_in_a_task_group(run):
    outcome = "booked"
    try:
        async with asyncio.TaskGroup() as group:
            for booking in book_all(run):
                group.create_task(booking)
        await run.sleep("cooling off", DAY)
        await run.step("tickets", service.tickets)
    except* StepFailed, Cancelled:
        await run.each("unbook", service.unbook, ITEMS, retry=RETRY)
        outcome = "not booked"
    return outcome


@application(tickets_or_nothing, Setting(), ONE_REFUSED, cleanups=["unbook"])
def plain_tour(run):
    try:
        run.each("book", service.book, ITEMS, at_once=2, failures=(Refused,), retry=RETRY)
        run.step("tickets", service.tickets)
    except StepFailed, Cancelled:
        run.each("unbook", service.unbook, ITEMS, at_once=2)
        return "not booked"
    return "booked"


def hosts_are_back_in_service(story: Story) -> None:
    assert story.items("drain") == story.items("restore")
    for host in ITEMS:
        assert story.in_order(f"drain {host}", f"upgrade {host}", f"restore {host}")
    assert story.items("upgrade") <= story.items("drain")
    assert not story.returned("upgraded") or story.items("upgrade") == set(ITEMS)


async def upgrade(run, host):
    await run.step(f"drain {host}", service.drain, host, retry=RETRY)
    try:
        await run.step(f"upgrade {host}", service.upgrade, host, retry=RETRY)
    finally:
        await run.step(f"restore {host}", service.restore, host, retry=RETRY)


@application(hosts_are_back_in_service, cleanups=["restore"])
async def rollout_behind_a_semaphore(run):
    two = asyncio.Semaphore(2)

    async def limited(host):
        async with two:
            await upgrade(run, host)

    await asyncio.gather(*map(limited, ITEMS))
    await run.sleep("watch", HOUR)
    return "upgraded"


@application(hosts_are_back_in_service, cleanups=["restore"])
async def rollout_by_a_pool(run):
    hosts = asyncio.Queue()
    for host in ITEMS:
        hosts.put_nowait(host)

    async def work():
        while not hosts.empty():
            await upgrade(run, hosts.get_nowait())

    async with asyncio.TaskGroup() as group:
        for _ in range(2):
            group.create_task(work())
    await run.sleep("watch", HOUR)
    return "upgraded"


def folder_is_removed(story: Story) -> None:
    assert story.did("make_folder") == story.did("remove_folder")
    assert story.items("index") <= story.items("convert")
    assert not story.returned("indexed") or story.items("index") == set(ITEMS)


@application(folder_is_removed, cleanups=["remove_folder"])
async def import_as_completed(run):
    async def convert(item):
        await run.step(f"convert {item}", service.convert, item, retry=RETRY)
        return item

    await run.step("make folder", service.make_folder)
    try:
        for converted in asyncio.as_completed([asyncio.create_task(convert(one)) for one in ITEMS]):
            item = await converted
            await run.step(f"index {item}", service.index, item)
    finally:
        await run.step("remove folder", service.remove_folder)
    return "indexed"
