"""Batches of invoices, and an operator who follows the advice for them."""

import asyncio

from outage import ONCE, commands_in

import durable_flow.runtime

SHAPES = ["children", "gathered"]


class DeclinedError(Exception):
    pass


class Billing:
    """Adds batches of invoices to a shop. Cards are `declined` for good, or `down` for now."""

    def __init__(self, shop, *, declined=(), down=()):
        self.shop, self.declined, self.down = shop, set(declined), set(down)
        self.charged = []
        self.result_of = lambda number: number
        shop.functions |= {name: getattr(self, name) for name in ("invoice", *SHAPES)}

    async def charge(self, number: int) -> None:
        if number in self.declined:
            raise DeclinedError(f"card {number} is declined")
        if number in self.down:
            raise ConnectionError("no bank") if number % 4 else TimeoutError("no answer")
        self.charged.append(number)

    async def invoice(self, run):
        number = await run.input(int)
        await run.step("charge", self.charge, number, retry=ONCE, failures=(DeclinedError,))
        return self.result_of(number)

    async def children(self, run):
        return await run.children("bill", "invoice", range(await run.input(int)), returns=object)

    async def gathered(self, run):
        numbers = range(await run.input(int))
        return await asyncio.gather(
            *(run.child(f"bill {n}", f"invoice/{n}", n, returns=object) for n in numbers)
        )

    async def id_of(self, number):
        found = await durable_flow.runtime.workflows(
            self.shop.store, prefix="invoice/", limit=1_000
        )
        return next(one.workflow for one in found if one.workflow.endswith(f"/{number}"))

    async def follow_advice(self, batch):
        """Does what `show` advises until the batch has ended, and returns the verbs."""
        verbs, progress = [], []
        while await self.shop.state(batch) != "finished":
            shown = await self.shop.cli(f"show {batch}")
            # If a declined child of a `gather` has failed late, the operator has this choice too.
            commands = [one for one in commands_in(shown) if one != f"cancel {batch}"]
            (verb,) = {command.split()[0] for command in commands}
            verbs.append(verb)
            progress.append(len(self.charged))
            assert progress.count(progress[-1]) < 9, shown  # or the advice is circular
            assert len(shown.split()) < 600, shown
            for command in commands:
                confirmed = f"{command} --yes" if verb == "cancel" else command
                said = await self.shop.cli(confirmed.replace("VALUE", "0"))
                assert len(said.split()) < 600, said
            await self.shop.work()
        return verbs
