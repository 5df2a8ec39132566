"""A shop whose services fail, and an operator with the CLI and the console."""

import asyncio
import re
import shlex
from contextlib import suppress
from datetime import timedelta

from click.testing import CliRunner

from asking import ask, console
from durable_console._cli import main
from durable_core import Cancelled, GiveUp, OutcomeUnknown, Retry, StepFailed
from durable_flow.runtime import Worker, start, status

ONCE, COUNTED = Retry(attempts=1), Retry(attempts=1, count_lost=True)


def commands_in(advice):
    """Returns the commands that a text offers, without the word `durable`."""
    return re.findall(r"^  \w.*: durable (.*)$", advice, re.M)


class Outage:
    """`down` services raise, and `hanging` ones have their effect and never answer."""

    def __init__(self, store, *options):
        self.store, self.options = store, options
        self.site = console(store, may_write=True)
        self.done, self.down, self.hanging = [], {"ship"}, set()
        self.all_hang = asyncio.Event()
        shapes = Shapes(self.call)
        self.functions = {name: getattr(shapes, name) for name in dir(shapes) if name[0] != "_"}

    async def call(self, service: str) -> str:
        if service in self.down:
            raise ConnectionError(f"cannot {service}")
        self.done.append(service)
        if service in self.hanging:
            if self.hanging <= set(self.done):
                self.all_hang.set()
            await asyncio.Event().wait()
        return "done"

    async def fail(self, workflow, value=None, *, cut_off=()):
        """Starts a workflow. A shutdown interrupts the services that are `cut_off`."""
        await start(self.store, workflow, value)
        if cut_off:
            self.hanging = set(cut_off)
            async with Worker(self.store, grace=timedelta(0)).running(self.functions):
                await asyncio.wait_for(self.all_hang.wait(), 30)
            self.hanging = set()
        await self.work()

    async def work(self):
        await Worker(self.store, retry=ONCE).settle(self.functions)

    async def state(self, workflow):
        return (await status(self.store, workflow)).state

    async def cli(self, line, exit_code=0):
        words = shlex.split(line)
        end = words.index("--") if "--" in words else len(words)
        words[end:end] = self.options
        ran = await asyncio.to_thread(CliRunner().invoke, main, words)
        assert ran.exit_code == exit_code, ran.output
        return ran.output

    async def do(self, line, exit_code=0):
        """Runs a command, and then a worker."""
        said = await self.cli(line, exit_code)
        await self.work()
        return said

    async def follow(self, text, name, exit_code=0):
        """Does the command that a text offers."""
        line = re.search(rf": durable ({name} .*)", text)[1]
        line = line.replace("--force", "--force --yes")
        return await self.do(line.replace("VALUE", "'\"by hand\"'"), exit_code)

    async def page(self, path):
        page = await ask(self.site, f"/{path}")
        assert page.status == 200, page.text
        return page.text


class Shapes:
    """The workflow functions. A parent's input is the id of its child."""

    def __init__(self, call):
        self._call = call

    def _step(self, run, service, **options):
        return run.step(service, self._call, service, **options)

    async def _or_refund(self, run, work):
        is_done = False
        try:
            await work
            is_done = True
        finally:
            if not is_done:
                await self._step(run, "refund")

    async def shipment(self, run):
        await self._step(run, "ship", retry=ONCE)

    async def refunding(self, run):
        await self._or_refund(run, self._step(run, "ship"))

    async def beside(self, run):
        await asyncio.gather(self.shipment(run), self._step(run, "mail"))

    async def gives_up(self, run):
        raise GiveUp("Fraud")

    async def waits(self, run):
        await run.awaiting("paid", bool)

    async def lost(self, run):
        return await self._step(run, "pay", retry=COUNTED)

    async def two_lost(self, run):
        await asyncio.gather(self.lost(run), self._step(run, "tip", retry=COUNTED))

    async def unknown(self, run):
        return await self._step(run, "pay", at_most_once=True)

    async def unknown_refunding(self, run):
        await self._or_refund(run, self.unknown(run))

    async def unknown_handled(self, run):
        with suppress(OutcomeUnknown):
            await self.unknown(run)
        await self.shipment(run)

    async def order(self, run):
        return await run.child("deliver", await run.input(str), "shipment/1", returns=object)

    async def refunding_order(self, run):
        await self._or_refund(run, self.order(run))

    async def tolerant_order(self, run):
        try:
            await self.order(run)
        except StepFailed:
            await self._step(run, "refund")

    async def patient_order(self, run):
        with suppress(StepFailed):
            await self.order(run)
        await self.waits(run)
        await self._step(run, "refund")

    async def notifying_order(self, run):
        try:
            await self.order(run)
        except StepFailed:
            await self._step(run, "notify")
            raise

    async def resigning_order(self, run):
        """Its error does not lead back to the child, so not even `--force` runs that."""
        with suppress(StepFailed):
            return await self.order(run)
        await self._step(run, "notify")
        raise GiveUp("not shipped")

    async def open_order(self, run):
        with suppress(StepFailed):
            await self.notifying_order(run)
        await self.payment(run)

    async def split_order(self, run):
        parcels = (run.child(f"send {n}", f"shipment/{n}", returns=object) for n in (1, 2))
        await self._or_refund(run, asyncio.gather(*parcels))

    async def returnable(self, run):
        try:
            await self.waits(run)
        except Cancelled:
            await self.order(run)
            raise

    async def returns(self, run):
        try:
            await self.waits(run)
        except Cancelled:
            await self.notifying_order(run)
            await self._step(run, "refund")
            raise

    async def batch(self, run):
        await run.children("send", "shipment", range(await run.input(int)), returns=object)

    async def parcel(self, run):
        await self._step(run, "ship" if await run.input(int) < 2 else "mail", retry=ONCE)

    async def mixed_batch(self, run):
        await run.children("send", "parcel", range(await run.input(int)), returns=object, at_once=1)

    async def three_parcels(self, run):
        await asyncio.gather(*(run.child(n, f"shipment/{n}", returns=object) for n in "abc"))

    async def plain_steps(self, run):
        parcels = (run.step(name, self._call, "ship") for name in ("books", "toys"))
        await self._or_refund(run, asyncio.gather(*parcels))

    async def mistyped(self, run):
        await self._or_refund(run, run.step("quote", asyncio.sleep, 0, returns=str))

    async def mistyped_child(self, run):
        await self._or_refund(run, run.child("quote", "empty/1", returns=str))

    async def empty(self, run):
        pass

    async def cancellable_order(self, run):
        try:
            await self.order(run)
        except Cancelled:
            await self._step(run, "refund")
            raise

    async def restocking(self, run):
        try:
            await self._step(run, "ship")
        except ConnectionError:
            await self._step(run, "restock")
            raise

    async def numbered_shipment(self, run):
        try:
            await run.step("move 1", self._call, "ship", retry=ONCE)
        finally:
            await run.step("move 2", self._call, "refund")

    async def reversed_shipment(self, run):
        """Its error does not lead back to the failed step, so not even `--force` runs that."""
        with suppress(StepFailed):
            return await run.step("move 1", self._call, "ship", retry=ONCE)
        await run.step("move 2", self._call, "refund")
        raise GiveUp("not shipped")

    async def numbered(self, run):
        try:
            await run.step("pay 1", self._call, "pay", at_most_once=True)
        finally:
            await run.step("pay 2", self._call, "refund")

    async def locked(self, run):
        try:
            await self.lost(run)
        finally:
            await self._step(run, "unlock")

    async def payment(self, run):
        await self._or_refund(run, self.waits(run))

    async def grouped(self, run):
        async with asyncio.TaskGroup() as group:
            group.create_task(run.child("pay", "payment/1", returns=object, cancellable=True))
            group.create_task(self.order(run))

    async def split_steps(self, run):
        parcels = (run.step(name, self._call, "ship", retry=ONCE) for name in ("books", "toys"))
        await self._or_refund(run, asyncio.gather(*parcels))
