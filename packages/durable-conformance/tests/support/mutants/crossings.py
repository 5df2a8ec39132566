"""The lab's stores with a guard, and mutants of that."""
# mypy: ignore-errors

import asyncio
from functools import partial

from durable_conformance._support.suspensions import Waits
from durable_core.backend import crossings
from durable_core.backend.crossings import Senders
from durable_core.errors import Fenced
from mutants.footed import FootedCheckpointer, FootedDurable, FootedHarness
from mutants.harness import LabHarness
from mutants.registry import mutant
from mutants.store import Checkpointer, Durable

COVERED = (
    *("arrive", "deliver", "delete", "revive"),
    *("start_many", "start_if_new", "deliver_or_start"),
)


def guarded(name):
    async def method(self, /, *arguments, **options):
        write = partial(getattr(Durable, name), self, *arguments, **options)
        sender = self.sender_of(name, *arguments, **options)
        return await (self.cross(sender, write) if sender else write())

    return method


class Guard:
    """Checks the sender after each wait of a call, and so in the step of its write."""

    arrive, deliver, delete, revive, start_many, start_if_new, deliver_or_start = map(
        guarded, COVERED
    )

    def sender_of(self, name, /, *arguments, **options):
        return crossings._senders_of(self.checkpointer).current()

    async def cross(self, sender, write):
        async def check():
            self.check(sender)

        return await Waits().follow(write(), check)

    def check(self, sender):
        claim = self.memory.see(sender.holder.workflow).ledger.claim
        if not (claim and self.allows(claim, sender)):
            raise Fenced(sender.holder.workflow, sender.holder.token)

    def allows(self, claim, sender):
        return claim.token == sender.holder.token and claim.held != sender.has_ended


class GuardedCheckpointer(Checkpointer):
    def __init__(self, link, **options):
        super().__init__(link, **options)
        self.senders = Senders()


class GuardedDurable(Guard, Durable):
    pass


class GuardedHarness(LabHarness):
    name = "lab with a guard"
    durable = GuardedDurable
    checkpointer = GuardedCheckpointer


class StampingCheckpointer(FootedCheckpointer):
    def has(self, workflow, key, stamp):
        return super().has(workflow, key, stamp) if key else self.has_stamp(workflow, stamp)

    def has_stamp(self, workflow, stamp):
        return self.memory.data.get(f"stamp of {workflow}", "") >= stamp


class StampingDurable(Guard, FootedDurable):
    def check(self, sender):
        super().check(sender)
        self.checkpointer.check(sender.holder, "crossing")

    async def cross(self, sender, write):
        footing = self.checkpointer.footings.of(sender.holder)
        stamp, named = footing.begin_crossing()
        answer = await super().cross(sender, write)
        self.memory.data[f"stamp of {sender.holder.workflow}"] = stamp
        self.note_crossing(footing, stamp, named)
        return answer

    def note_crossing(self, footing, stamp, named):
        footing.crossed(stamp, named)


class StampingHarness(FootedHarness):
    name = "lab with a guard, that loses writes"
    durable = StampingDurable
    checkpointer = StampingCheckpointer


# -------------------------------------------------------------------------------------- DUR-GUARD


def unguarded(is_missed):
    def sender_of(old, self, name, /, *arguments, **options):
        return None if is_missed(self, name, *arguments, **options) else old(self, name)

    return sender_of


def missing(*names):
    return unguarded(lambda _, name, *arguments, **options: name in names)


def is_large(_, name, *arguments, **options):
    return len(str(arguments)) > 500_000


def is_a_batch(_, name, first, *arguments, **options):
    return name == "start_many" and len(first) > 100


async def checks_first(_, self, sender, write):
    await asyncio.sleep(0)
    self.check(sender)
    return await write()


def checks_once(old, self, sender):
    checked = vars(self).setdefault("checked", set())
    if sender not in checked:
        old(self, sender)
        checked.add(sender)


async def shares_a_guard(old, self, sender, write):
    """Calls that are in flight together go in one request, with the guard of the first."""
    in_flight = vars(self).setdefault("in_flight", [])
    in_flight.append(sender)
    try:
        return await old(self, in_flight[0], write)
    finally:
        in_flight.remove(sender)


def takes_a_higher_token(old, self, claim, sender):
    return claim.token < sender.holder.token or old(self, claim, sender)


lets_in = partial(mutant, "DUR-GUARD", owner=Guard, on=GuardedHarness)
for _name in COVERED:
    lets_in(f"it misses {_name}", sender_of=missing(_name))
lets_in("it misses starts", sender_of=missing(*COVERED[4:]))
lets_in("it misses all calls", sender_of=missing(*COVERED))
lets_in("a Footed store misses arrive", on=StampingHarness, sender_of=missing("arrive"))
lets_in("it misses large values", sender_of=unguarded(is_large))
lets_in("it misses large batches", sender_of=unguarded(is_a_batch))
lets_in("it misses asked", sender_of=unguarded(lambda *_, asked=False, **options: asked))
lets_in("it misses views", sender_of=unguarded(lambda self, *_, **options: self._queue == "away"))
lets_in("it checks in a request of its own", cross=checks_first)
lets_in("it checks a pass once", check=checks_once)
lets_in("concurrent calls share a guard", cross=shares_a_guard)
lets_in("a higher token will do", allows=takes_a_higher_token)

# -------------------------------------------------------------- DUR-GUARD-KEPT and DUR-GUARD-LOSS


def of_any_task(_, self):
    blocks = crossings._blocks.get() or ()
    return next((block.find_sender() for block in blocks if block.senders is self), None)


def ignores_a_loss(old, self, holder, call):
    return () if call == "crossing" else old(self, holder, call)


def takes_any_end(old, self, claim, sender):
    return sender.has_ended or old(self, claim, sender)


def mixes_up_a_batch(old, self, name, /, *arguments, **options):
    sender = old(self, name, *arguments, **options)
    if sender and is_a_batch(self, name, *arguments):
        return sender._replace(has_ended=not sender.has_ended)
    return sender


shuts_out = partial(mutant, "DUR-GUARD-KEPT", on=GuardedHarness)
shuts_out(
    "it ignores has_ended",
    Guard,
    allows=lambda old, self, claim, sender: old(self, claim, sender._replace(has_ended=False)),
)
shuts_out("it refuses each large batch", Guard, sender_of=mixes_up_a_batch)
shuts_out("it guards other tasks", Senders, current=of_any_task)

forgets = partial(mutant, "DUR-GUARD-LOSS", on=StampingHarness)
forgets("it sends no marks", FootedCheckpointer, check=ignores_a_loss)
forgets("an end cannot be lost", Guard, allows=takes_any_end)
forgets("it notes no crossing", StampingDurable, note_crossing=lambda *_: None)
forgets("any stamp will do", StampingCheckpointer, has_stamp=lambda *_: True)
