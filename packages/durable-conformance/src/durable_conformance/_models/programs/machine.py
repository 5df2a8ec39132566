"""Makes each call on a store and on the model, and compares the answers."""

import time
from asyncio.tasks import sleep
from collections import defaultdict
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from typing import NamedTuple, cast

from durable_conformance import _reference as reference
from durable_conformance._models.programs.asking import REFUSALS, ask
from durable_conformance._models.programs.calls import IDS, Call, Dynamic, FromNow, Ref
from durable_conformance._models.programs.freedoms import Freedoms
from durable_conformance._models.programs.losses import Losses
from durable_conformance._models.programs.model import CLIENTS, Abilities, Model, find
from durable_conformance._models.programs.order import check_order, ranks_of
from durable_conformance._models.programs.table import AFTER_A_LOSS, BRIEF, LOSE, WRITES, ZERO, Mix
from durable_conformance._models.programs.views import ROUNDING, agree, in_order, view
from durable_conformance._support.context import Bench
from durable_conformance._support.expect import answers, holds
from durable_conformance._support.marking import UNREADABLE, Marking
from durable_conformance._support.processes import Process
from durable_conformance._support.progress import note_milestone
from durable_conformance.memory import MemoryDurable
from durable_core.contract import Delivery, Durable, KeptSlot, Pass, Turn
from durable_core.errors import Fenced, NotEncodable
from durable_core.keys import ENDING, INPUT, LIFE, OUTCOME, inbox_number


class Known(NamedTuple):
    """The value of a `Ref` in the store and in the model, and the client that got it."""

    of_store: Dynamic
    of_model: Dynamic
    client: str = ""


class Machine:
    """Runs calls on the store under test and on the model. Both start empty.

    With `has_processes`, the clients `two` and `newcomer` live in other processes.
    """

    def __init__(
        self,
        bench: Bench,
        mix: Mix,
        now: datetime,
        *,
        is_marked: bool,
        is_ordered: bool,
        has_processes: bool,
    ) -> None:
        self.abilities = Abilities.of(bench, mix)
        self.model = Model(now)
        self.freedoms = Freedoms(self.model, self.abilities)
        self.losses = Losses(self.model)
        self.codec = Marking() if is_marked and "codec" in bench.harness.offers else None
        self.has_processes = has_processes
        self._bench = bench
        self._is_ordered = is_ordered
        self._stores: dict[str, Durable[object]] = {}
        self._twins = {
            name: MemoryDurable(memory=self.model, queue=queue, lease=lease, codec=self.codec)
            for name, (queue, lease) in CLIENTS.items()
        }
        self._known = defaultdict[Ref, list[Known]](list)
        self._highest: dict[tuple[str, str], int] = {}
        self._written = now
        self._answered = time.monotonic()
        self._longest_write = ZERO
        self._longest_begin = 0.0  # seconds
        self._remember(Ref("instant"), now - BRIEF)
        self._forget_messages()

    async def store(self, client: str) -> Durable[object]:
        """Returns the store object of a client, and opens it on first use."""
        if client not in self._stores:
            queue, lease = CLIENTS[client]
            if self._is_remote(client):
                opened = (await self._start_process(client)).like(self._bench.durable)
            else:
                opened = await self._bench.open(queue=queue, lease=lease, codec=self.codec)
            self._stores[client] = opened
        return self._stores[client]

    def _is_remote(self, client: str) -> bool:
        return self.has_processes and client == "two"

    async def _start_process(self, client: str) -> Process:
        queue, lease = CLIENTS[client]
        codec = Marking() if self.codec else None
        starting = self._bench.process(queue=queue, lease=lease, codec=codec)
        return await answers(starting, "a new process that opens the store", times=6)

    async def _visit(self, read: Call) -> None:
        """Has a new process open the store, read, and leave."""
        process = await self._start_process(read.client)
        await answers(self._compare(process.like(self._bench.durable), read), read.method, times=4)
        # Without the hook `restart`, closing the store may delete its data.
        if "restart" in self._bench.harness.offers:
            await answers(process.shut_down(), "a process that closes the store", times=6)
        await process.aclose()

    async def use_a_view(self) -> None:
        """Makes the client "away" use a view from `in_queue`, if the store has views."""
        if self.abilities.has_queues and "put_back" in self.abilities.methods:
            self._stores["away"] = find(await self.store("one"), "in_queue")("away")

    def place(self, call: Call) -> Call | None:
        """Adapts a drawn call to the current state, or returns `None` if it cannot be made."""
        if any(isinstance(one, Ref) and not self._all(one) for one in call.args):
            return None
        if UNREADABLE in call.args and not (self.codec and self.model.has(call.workflow, INPUT)):
            return None
        if call.grant:
            grant = replace(call.grant, back=min(call.grant.back, len(self._all(call.grant)) - 1))
            call = replace(call, client=self._find(grant).client, args=(grant, *call.args[1:]))
        elif UNREADABLE in call.args and self._is_remote(call.client):
            call = replace(call, client="one")  # only this process can set `reads_all`
        elif call.method == "advance":
            call = replace(call, client="clock")
        # This client's leases are so short that they would expire during a batch.
        elif (call.client, call.method) == ("dying", "begin"):
            call = replace(call, options={**call.options, "limit": 1})
        if self.losses.is_open(call, self._token_of(call)):
            return None
        return call if call.row is LOSE or not self.freedoms.is_open(call) else None

    def _token_of(self, call: Call) -> int | None:
        """Returns the token of the pass that makes a call, if one does."""
        grant = self._find(call.grant).of_model if call.grant else None
        return getattr(getattr(grant, "holder", grant), "token", None)

    async def make(self, call: Call) -> None:
        """Makes a call from `place` on the store and the model. Raises `Broken` if they differ."""
        note_milestone()
        if call.method == "advance":
            await self._bench.elapse(call.args[0])
        elif call.row is LOSE:
            await self._bench.harness.lose_records(self._bench.at, call.workflow, 1)
            self.losses.lose(call.workflow)
            self.freedoms.rewound.add(call.workflow)
            return
        elif call.client == "newcomer":
            await self._visit(call)
        else:
            await answers(self._compare(await self.store(call.client), call), call.method, times=4)
        if call.method in WRITES:
            await self._wait_for_clock_of_pass(call)
            await (self._tick() if self._needs_a_tick(call) else self._pass_rounding())
            self.freedoms.after_write()
            self._forget_messages()

    async def _compare(self, store: Durable[object], call: Call) -> None:
        if self.codec:
            self.codec.reads_all = UNREADABLE in call.args
        if call.method in WRITES:
            self.freedoms.before_write(call)
        asked = time.monotonic()
        seen = await ask(store, self._resolve(call, for_model=False))
        if call.method in WRITES:
            self._answered = time.monotonic()
            self._written = await store.scheduler.now()
            self._longest_write = max(self._longest_write, self._written - self.model.now)
        self.losses.note(call, self._token_of(call), seen)
        match call.method:
            case method if method in AFTER_A_LOSS and self.losses.is_lost(
                call, self._token_of(call)
            ):
                if seen is not NotEncodable:  # a store may refuse a bad value first
                    self._agree(seen, AFTER_A_LOSS[method], f"{method} after a loss")
            case "begin":
                self._longest_begin = max(self._longest_begin, self._answered - asked)
                holds(seen not in REFUSALS, "begin is not refused", seen)
                await self._follow_begin(call, seen)
            case "checkpointer.claim":
                self._follow_claim(call, seen, *call.args)
            case "scheduler.next_delivery":
                self._check_taken(call, [seen.workflow] if seen else [])
                if seen:
                    self._follow_delivery(call, seen)
            case "checkpointer.mentioning":
                await self._check_mentions(call, seen)
            case "is_listed":  # the memory store has no such method
                row = reference.listed(self.model.state(call.workflow), self.model.now)
                self._agree(seen, row is not None, call.method)
            case _:
                await self._ask_model(store, call, seen)

    async def _ask_model(self, store: Durable[object], call: Call, seen: Dynamic) -> None:
        if seen is Fenced and call.method in ("checkpointer.record", "checkpointer.publish", "tag"):
            claim = self.model.state(call.workflow).ledger.claim
            if claim is not None and not claim.held:
                return  # a store may fence a released pass, see CKP-RELEASE-FINAL
        for_model = self._resolve(call, for_model=True)
        if seen not in REFUSALS:
            await self._follow(store, call, seen)
        promised = await ask(self._twins[call.client], for_model)
        self.model.inbox = 0
        if seen in REFUSALS and promised is NotEncodable:
            return  # the call has two faults, and the store may report either
        if seen not in REFUSALS and promised not in REFUSALS:
            seen, promised = view(self.freedoms, call, seen), view(self.freedoms, call, promised)
        self._agree(seen, promised, call.method)

    async def _check_mentions(self, call: Call, seen: Dynamic) -> None:
        """Checks the result of `mentioning`, which may include false positives."""
        key, text, workflows = call.args
        for one in workflows:
            records = await self._twins["one"].checkpointer.excerpt(one, [key])
            if repr(text) in repr(records.get(key)):
                holds(one in seen, f"mentioning finds {one!r}", seen)
            holds(key in records or one not in seen, f"mentioning does not find {one!r}", seen)

    def _agree(self, seen: object, promised: object, what: str) -> None:
        agree(seen, promised, what, None if self.abilities.has_two_clocks else self._longest_write)

    def _needs_a_tick(self, write: Call) -> bool:
        """Returns whether time must pass after a write: to end a `BRIEF` wait, or for `sweep`."""
        if self._bench.manual or write.client == "dying" or self.model.waiters() or write.filed:
            return True
        state = self.model.state(write.workflow)
        claim = state.ledger.claim
        if reference.result(state) or (claim is not None and claim.alive == BRIEF):
            return True
        arguments = write.args[0] if write.method == "start_many" else write.args
        return BRIEF in [
            getattr(one, "delay", one) for one in (*arguments, *write.options.values())
        ]

    async def _wait_for_clock_of_pass(self, write: Call) -> None:
        """Waits until a pause "until now" is due. A pass's clock lags by one reply's latency."""
        if write.method == "pause" and FromNow(0) in write.args and self.abilities.has_two_clocks:
            await sleep(self._longest_begin)

    async def _pass_rounding(self) -> None:
        """Waits until a wakeup is due even if the store has rounded its time up."""
        await sleep(max(0, self._answered + ROUNDING.total_seconds() - time.monotonic()))
        self.model.set_clock(self._written)

    async def _tick(self) -> None:
        """Lets every `BRIEF` duration end, and remembers an instant before the next write."""
        now = self._written
        while now < self._written + 2 * BRIEF:
            if self._bench.at.clock is None:
                await sleep(2 * BRIEF.total_seconds())
            else:
                self._bench.at.clock.advance(2 * BRIEF)
            now = await self._bench.scheduler.now()
        self.model.set_clock(now)
        self._remember(Ref("instant"), now - BRIEF)

    # ----------------------------------------------------------------------------------- references

    def _remember(self, ref: Ref, value: object) -> None:
        self._known[ref].append(Known(value, value))

    def _forget_messages(self) -> None:
        """Resets the known message keys to "" for each workflow that has no records."""
        for workflow in IDS:
            if not self.model.see(workflow).ledger.records:
                self._known[Ref("message", workflow)] = [Known("", "")]

    def _all(self, ref: Ref) -> list[Known]:
        return self._known[Ref(ref.kind, ref.workflow)]

    def _find(self, ref: Ref) -> Known:
        return self._all(ref)[-1 - ref.back :][0]

    def _resolve(self, call: Call, *, for_model: bool) -> Call:
        def resolve(argument: object) -> object:
            if isinstance(argument, FromNow):
                return self.model.now + timedelta(minutes=argument.minutes)
            if isinstance(argument, Ref):
                known = self._find(argument)
                return known.of_model if for_model else known.of_store
            return argument

        options = {name: resolve(one) for name, one in call.options.items()}
        return Call(call.client, call.row, tuple(map(resolve, call.args)), options)

    # ----------------------------------------------------------------------- what the store chooses

    def _check_rises(self, kind: str, workflow: str, number: Dynamic) -> int:
        last = self._highest.get((kind, workflow), -1)
        holds(isinstance(number, int) and number > last, f"the {kind} is above {last}", number)
        self._highest[kind, workflow] = number
        return int(number)

    async def _follow(self, store: Durable[object], call: Call, seen: Dynamic) -> None:
        """Checks the numbers and tokens that the store chose, and copies them to the model."""
        workflow = call.workflow
        if call.method in ("deliver", "deliver_or_start", "checkpointer.append"):
            self.model.inbox = inbox_number(seen.key)
            self._remember(Ref("message", workflow), seen.key)
        match call.method:
            case "deliver_or_start" if self.model.has(workflow, OUTCOME):
                records = await store.checkpointer.load(workflow)
                if OUTCOME not in records:
                    self.model.life = self._check_rises("token", workflow, records.get(LIFE))
            case "deliver_or_start" if not self.model.see(workflow).ledger.records:
                life = (await store.checkpointer.load(workflow)).get(LIFE, -1)
                holds(isinstance(life, int) and life < 0, "a first life is negative", life)
                self.model.life = cast("int", life)  # `holds` has just checked the type
            case "renew" | "scheduler.renew" if seen:
                grant = call.args[0]
                self._all(grant)[-1 - grant.back] = self._find(grant)._replace(of_store=seen)
            case "checkpointer.publish":
                self._check_rises("stream number", workflow, seen)
            case "checkpointer.published" | "checkpointer.last_number" if seen:
                last = seen if isinstance(seen, int) else seen[-1].number
                self._agree(last, self._highest.get(("stream number", workflow)), "the last number")
            case "checkpointer.enter":
                holder, _, step = call.args
                token = self._find(holder).of_store.token
                self._remember(Ref("slot", workflow), KeptSlot(workflow, step, token))
            case "sweep":  # `sweep` skips a finished workflow that still has a wakeup
                for one in sorted(self.freedoms.stirred):
                    if self.model.has(one, OUTCOME) and await store.result(one):
                        self.model.edit(one, partial(reference.make_due, now=self.model.now))
            case _:
                pass

    def _check_taken(self, call: Call, taken: list[str]) -> None:
        limit = call.options.get("limit", 1)
        due = self.model.due(CLIENTS[call.client].queue)
        free = [one for one in due if not self.model.is_held(one)]
        promised = f"{call.method} takes {f'1 to {limit} of {free}' if free else 'nothing'}"
        holds(len(set(taken) & set(free)) == len(taken), promised, taken)
        holds(min(len(free), 1) <= len(taken) <= limit, promised, taken)

    async def _follow_begin(self, call: Call, turns: list[Turn]) -> None:
        queue, lease = CLIENTS[call.client]
        taken = [turn.holder.workflow for turn in turns]
        self._check_taken(call, taken)
        if self._is_ordered:
            check_order(ranks_of(self.freedoms, queue), taken)
        for workflow, turn in zip(taken, turns, strict=True):
            self._agree(turn.delivery.workflow, workflow, "the workflow of the delivery")
            self._follow_claim(call, turn.holder, workflow, call.args[1], lease)
            twin = Turn(turn.holder, self._follow_delivery(call, turn.delivery), None)
            self._known[Ref("turn", workflow)].append(Known(turn, twin, call.client))
            if turn.records is not None and not self.model.has(workflow, UNREADABLE):
                records = await self._twins["one"].checkpointer.load(workflow)
                self._agree(in_order(turn.records), in_order(records), "the turn's history")

    def _follow_claim(
        self, call: Call, seen: Pass | None, workflow: str, budget: timedelta, alive: timedelta
    ) -> None:
        token = None if seen is None else self._check_rises("token", workflow, seen.token)
        worker = call.options.get("worker", "")
        claim = partial(reference.claim, budget=budget, alive=alive, token=token, worker=worker)
        self._agree(seen, self.model.change(workflow, None, claim), "the pass")
        if seen is not None:
            self._known[Ref("holder", workflow)].append(Known(seen, seen, call.client))
            self._remember(Ref("ending", workflow), f"{ENDING}{token}")
            self.freedoms.after_take(workflow)
            self.losses.after_take(seen, call.client)

    def _follow_delivery(self, call: Call, seen: Delivery) -> Delivery:
        queue, lease = CLIENTS[call.client]
        earlier = self._known[Ref("delivery", seen.workflow)]
        take = partial(reference.next_delivery, lease=lease, receipt=str(len(earlier)))
        twin = self.model.change(seen.workflow, queue, take)
        assert twin is not None  # `_check_taken` has checked that the workflow is due
        self._agree(seen.attempt, twin.attempt, "the attempt of the delivery")
        self._agree(seen.lapses, twin.lapses, "the lapses of the delivery")
        earlier.append(Known(seen, twin, call.client))
        return twin
