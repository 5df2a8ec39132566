"""Keeps random programs from calls whose effect the contract leaves unspecified ("open").

See ANY-TOGETHER.
"""

from datetime import datetime, timedelta

from durable_conformance import _reference as reference
from durable_conformance._models.programs.calls import IDS, Call
from durable_conformance._models.programs.model import CLIENTS, Abilities, Model
from durable_conformance._models.programs.table import BRIEF, DAY, LATE, SLEEP, WRITES
from durable_conformance._reference import Claim
from durable_conformance._support.marking import REFUSED, UNREADABLE
from durable_core.keys import ENTITY_TURN, INPUT, OUTCOME

_ENDS = ("finish", "restart", "file_and_restart", "pause", "fail", "hand_back", "put_back")
BEGIN_A_RUN = ("restart", "file_and_restart", "deliver_or_start")
_RENEWALS = ("renew", "checkpointer.renew", "checkpointer.extend")
_SLOT_TAKERS = ("checkpointer.enter", "acquire")
_MARGIN = timedelta(minutes=1)  # more than the clock's small steps add up to in one program


class Freedoms:
    """Tracks the ways in which a correct store may by now differ from the model.

    Attributes:
        stirred: The workflows that may have a wakeup when they have finished.
        unranked: The workflows whose position in the queue is unspecified.
        trimmed: The workflows whose stream may have more entries than `keep`.
        waited: The workflows whose timer a wait list may have moved.
        must_ask: The waiters that got a turn, and have not asked for their slot again.
        rewound: The workflows that have lost a record, which a catalog may still count.
        expiries: The earliest and the latest expiry of each claim that may have had a heartbeat.
    """

    def __init__(self, model: Model, abilities: Abilities) -> None:
        self.model = model
        self.abilities = abilities
        self.stirred = set[str]()
        self.unranked = set[str]()
        self.trimmed = set[str]()
        self.waited = set[str]()
        self.must_ask = set[str]()
        self.rewound = set[str]()
        self.expiries: dict[str, tuple[datetime, datetime]] = {}
        self._has_slots = set[str]()
        # Each finished workflow's queue, which the model forgets at the finish.
        self._finished_in: dict[str, str] = {}
        # DUR-RESTART-ONCE keeps message ids for a day (entities) or a week (other workflows).
        # `_forgetful` has the entities that restarted after that day, and so may have lost ids.
        self._end_of_day = model.now + DAY - LATE
        self._end_of_week = model.now + 7 * DAY - LATE
        self._forgetful = set[str]()

    # ---------------------------------------------------------------------------- unspecified calls

    def is_open(self, call: Call) -> bool:
        """Returns whether the contract leaves the effect of a call unspecified in this state."""
        if self.model.has(call.workflow, UNREADABLE):
            return call.method not in ("delete", "checkpointer.load", "checkpointer.history")
        if call.method not in WRITES:
            is_search = "tags" in call.options or "contains" in call.options
            return is_search and "tag" not in self.abilities.methods
        if call.method == "advance":
            return self._is_open_instant(self.model.now + call.args[0])
        return (
            self._is_open_wakeup(call)
            or self._is_open_repeat(call)
            or self._is_open_heartbeat(call)
            or self._is_open_report(call)
            or self._is_open_for_waiters(call)
            or self._is_open_when_split(call)
            or any(map(self._is_open_to_file, call.filed))
        )

    def _is_open_instant(self, instant: datetime) -> bool:
        if self.waited or instant > self._end_of_week:
            return True
        return any(first - _MARGIN < instant <= last for first, last in self.expiries.values())

    def _is_open_repeat(self, call: Call) -> bool:
        return "once" in call.options and call.workflow in self._forgetful

    def _is_open_wakeup(self, call: Call) -> bool:
        """Returns whether a call makes a wakeup whose queue or delay is unspecified."""
        if call.method == "scheduler.make_due" and self._is_from_another_queue(call):
            return True
        if call.method not in ("arrive", "deliver", "scheduler.make_due"):
            return False
        if INPUT in call.args or self.model.has(call.workflow, INPUT):
            return False
        if "asked" in call.options:  # an unknown workflow refuses such a call
            state = self.model.state(call.workflow)
            return reference.listed(state, self.model.now) is not None
        return self.abilities.has_queues or "start_many" in self.abilities.methods

    def _is_from_another_queue(self, call: Call) -> bool:
        if self.model.has(call.workflow, OUTCOME):
            return self._finished_in.get(call.workflow) != CLIENTS[call.client].queue
        return self.model.is_foreign(call, call.workflow)

    def _is_open_heartbeat(self, call: Call) -> bool:
        claim = self._claim_of(call)
        if claim is None:
            return False
        extends_a_turn = call.method == "checkpointer.extend" and "begin" in self.abilities.methods
        # A real worker always uses the same lease duration.
        if extends_a_turn and claim.alive != call.args[-1]:
            return True
        if self.model.is_held(call.workflow):
            names_a_lease = call.method in ("checkpointer.renew", "checkpointer.extend")
            return names_a_lease and call.args[-1] < claim.alive
        if claim.alive == BRIEF or call.method in (*_ENDS, *_SLOT_TAKERS):
            return False
        # The call may revive the expired claim, and it is unspecified whether its slots return.
        return call.workflow in self._has_slots or not self._is_heartbeat(call, claim)

    def _is_open_report(self, call: Call) -> bool:
        """Returns whether a turn pauses or fails after it has lost its claim (STA-ENDING).

        The store may or may not keep the waits and the failure that the call reports.
        """
        if call.method not in ("pause", "fail") or call.args[0].back:
            return False
        return self.model.is_taken(call.workflow) and self._claim_of(call) is None

    def _is_open_for_waiters(self, call: Call) -> bool:
        """Returns whether a call uses a wait list in a way that the engine never does.

        The engine asks for a slot in one list, sleeps, and asks again.
        """
        waiters = self.model.waiters()
        has_running = any(self.model.is_taken(one) for one in waiters if one != call.workflow)
        if has_running and call.method in ("acquire", "vacate", "withdraw", "delete"):
            return True  # the timer of LIM-NEXT may or may not wake the running waiter
        if call.method == "acquire":
            (slot,) = call.args[1]
            is_repeat = any(
                limit.waiting and (call.workflow, slot.step) in limit.holders
                for limit in self.model.limits()
                if limit.name == slot.name
            )
            return is_repeat or waiters.get(call.workflow, slot.name) != slot.name
        if call.workflow not in waiters:
            return False
        if call.row is SLEEP:
            return call.workflow in self.must_ask
        if call.method == "delete":
            return "withdraw" not in self.abilities.methods
        return call.method in (*_ENDS, "vacate")

    def _is_open_when_split(self, call: Call) -> bool:
        """Returns whether `SplitDurable` documents the call's effect as unspecified."""
        if not self.abilities.is_split:
            return False
        if "asked" in call.options:
            return call.method == "arrive" or "once" in call.options
        if call.method == "begin":
            return any(map(self.model.is_held, self.model.due("home")))
        if call.method == "finish":
            return not self.model.is_held(call.workflow)
        return UNREADABLE in call.args

    def _is_open_to_file(self, workflow: str) -> bool:
        """Returns whether an id has no records, but an old claim or a place in a wait list."""
        state = self.model.state(workflow)
        has_trace = state.ledger.claim is not None or workflow in self.model.waiters()
        return has_trace and not state.ledger.records

    def _claim_of(self, call: Call) -> Claim | None:
        """Returns the claim under which a call is made, unless that is released or superseded."""
        claim = self.model.state(call.workflow).ledger.claim
        if call.grant is None or call.grant.back or claim is None:
            return None
        return claim if claim.held else None

    def _is_heartbeat(self, call: Call, claim: Claim) -> bool:
        """Returns whether a store must count a call as a heartbeat. It may count others too."""
        if call.method != "checkpointer.record":
            return call.method in _RENEWALS
        _, key, value = call.args
        if not isinstance(key, str) or self.model.has(call.workflow, key) or value is REFUSED:
            return False
        _, latest = self.expiries.get(call.workflow, (None, claim.seen + claim.alive))
        return latest - self.model.now < claim.alive / 2  # see CKP-RECORD-LIVE

    # --------------------------------------------------------------------------- unspecified states

    def is_vague(self, workflow: str) -> bool:
        """Returns whether a workflow's listed state is unspecified.

        That is so if it is delivered but not claimed, or sleeps with an attempt above one.
        """
        row = reference.listed(self.model.state(workflow), self.model.now)
        if row is None:
            return False
        if row.state == "running":
            return row.held_until is None
        return row.state == "sleeping" and row.attempt != 1

    def is_reborn(self, workflow: str) -> bool:
        """Returns whether a new run (STA-AGAIN) has had no pass, so the old times may show."""
        return (
            self.model.has_begun_again(workflow) and self.model.see(workflow).ledger.claim is None
        )

    # ---------------------------------------------------------------------------------- bookkeeping

    def before_write(self, call: Call) -> None:
        """Notes what a write is about to make unspecified."""
        workflow = call.workflow
        if claim := self._claim_of(call):
            self._note_pass(call, claim)
        if call.method == "finish" and not self.model.has(workflow, OUTCOME):
            self._finished_in[workflow] = CLIENTS[call.client].queue
        if self.model.now > self._end_of_day and self._restarts_an_entity(call):
            self._forgetful.add(workflow)
        for other in call.filed:
            if not self.model.has(other, OUTCOME):
                self._finished_in.pop(other, None)
        if call.method == "checkpointer.publish" and "keep" in call.options:
            self.trimmed.add(workflow)
        if call.method == "prioritize" and not self.model.is_held(workflow):
            self.unranked.add(workflow)
        if call.method == "put_back":  # its earlier position in the queue may have been unspecified
            self.unranked.add(workflow)
        if call.options.get("ahead") and self.model.state(workflow).ledger.ahead:
            self.unranked.add(workflow)  # a store may add the two priorities, or take the greater

    def _restarts_an_entity(self, call: Call) -> bool:
        records = self.model.see(call.workflow).ledger.records
        has_turn = any(key.startswith(ENTITY_TURN) for key in records)
        is_restart = call.method in (*BEGIN_A_RUN, "checkpointer.restart")
        return call.method == "file_and_restart" or (is_restart and has_turn)

    def _note_pass(self, call: Call, claim: Claim) -> None:
        workflow = call.workflow
        if self._is_heartbeat(call, claim):
            self.expiries.pop(workflow, None)
        elif self.model.is_held(workflow):
            earliest, _ = self.expiries.get(workflow, (claim.lapses_at, None))
            self.expiries[workflow] = earliest, self.model.now + claim.alive
            if call.method in _SLOT_TAKERS:
                self._has_slots.add(workflow)
            if call.method == "acquire":
                self.must_ask.discard(workflow)

    def after_take(self, workflow: str) -> None:
        """Forgets what was unspecified about a workflow's last wakeup and claim."""
        for workflows in (self.unranked, self.waited, self._has_slots):
            workflows.discard(workflow)
        self.expiries.pop(workflow, None)
        if workflow in self.model.waiters():
            self.must_ask.add(workflow)

    def after_write(self) -> None:
        """Updates what is unspecified from the model's new state."""
        waiters = self.model.waiters()
        self.waited.update(waiters)
        self.unranked.update(waiters)
        self.must_ask.intersection_update(waiters)
        for workflow in IDS:
            state = self.model.state(workflow)
            is_finished = OUTCOME in state.ledger.records
            if state.wakeup and (is_finished or state.wakeup.newer):
                self.stirred.add(workflow)
            elif not is_finished:
                self.stirred.discard(workflow)
            if state.wakeup is None:
                self.waited.discard(workflow)
            elif is_finished:
                self.model.edit(workflow, reference.cancel)
            if not state.ledger.stream:
                self.trimmed.discard(workflow)
            if state.ledger.claim is None or not state.ledger.claim.held:
                self.expiries.pop(workflow, None)
