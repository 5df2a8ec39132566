"""Lets the server lose a record that a pass has seen, in a random program. See CKP-FOOTING."""

from dataclasses import dataclass, field, replace
from functools import reduce

from durable_conformance._models.programs.asking import REFUSALS
from durable_conformance._models.programs.calls import Call, Dynamic
from durable_conformance._models.programs.model import Model
from durable_conformance._models.programs.table import AFTER_A_LOSS, LOSE, NAME, RELEASES
from durable_conformance._reference import State
from durable_conformance._reference_records import Records
from durable_core.contract import Pass
from durable_core.keys import OUTCOME


@dataclass
class _Footing:
    """A workflow's latest pass: who granted it, the keys that it saw, and the one that was lost."""

    token: int
    client: str
    seen: set[str] = field(default_factory=set[str])
    lost: str | None = None


class Losses:
    """Knows what each pass has seen, and which passes a store must refuse."""

    def __init__(self, model: Model) -> None:
        self._model = model
        self._footings: dict[str, _Footing] = {}
        self._lost = set[tuple[str, int | None]]()

    def after_take(self, holder: Pass, client: str) -> None:
        """Notes a new pass."""
        self._footings[holder.workflow] = _Footing(holder.token, client)

    def note(self, call: Call, token: int | None, answer: Dynamic) -> None:
        """Notes the records that a call has shown to the current pass."""
        footing = self._current(call.workflow)
        if footing is None or answer in REFUSALS or call.client != footing.client:
            return
        if call.method == "checkpointer.load":
            footing.seen.update(answer)
        elif call.method == "checkpointer.record" and token == footing.token:
            footing.seen.add(call.args[1])
        elif call.method == "file" and token == footing.token and answer:
            own = (key for key in call.args[1] if not self._model.has(call.workflow, key))
            footing.seen.update(own)

    def can_lose(self, workflow: str) -> bool:
        """Returns whether a running pass has seen the last record, and that is an ordinary one."""
        footing = self._current(workflow)
        keys = list(self._model.see(workflow).ledger.records)
        if footing is None or footing.lost or len(keys) < 2 or OUTCOME in keys:
            return False
        is_running = self._model.is_held(workflow) and workflow not in self._model.waiters()
        return is_running and keys[-1] in footing.seen and keys[-1] in NAME

    def lose(self, workflow: str) -> None:
        """Removes the last record from the model."""
        *kept, last = self._model.see(workflow).ledger.records.since(0)
        records = reduce(Records.with_record, kept, Records())

        def rewind(state: State) -> State:
            return replace(state, ledger=replace(state.ledger, records=records))

        self._model.edit(workflow, rewind)
        footing = self._footings[workflow]
        footing.lost = last.key
        self._lost.add((workflow, footing.token))

    def is_lost(self, call: Call, token: int | None) -> bool:
        """Returns whether a call is made by a pass that has lost a record."""
        return (call.workflow, token) in self._lost

    def is_open(self, call: Call, token: int | None) -> bool:
        """Returns whether a lost record makes the effect of a call unspecified."""
        if call.row is LOSE:
            return not self.can_lose(call.workflow)
        if call.method == "advance":  # a store may have counted a refused call as a heartbeat
            return any(map(self._lacks, self._footings))
        if self.is_lost(call, token):
            footing = self._current(call.workflow)
            is_current = footing is not None and footing.token == token
            if call.method == "renew" and "waiting" in call.options:
                return True  # `renew` reports a lost claim, but may have stored the waits
            return not is_current or call.method not in (*AFTER_A_LOSS, *RELEASES)
        lacking = self._lacks(call.workflow)
        # If the lost key is written again, an equal record may pass for the lost one.
        return lacking is not None and lacking in call.args

    def _lacks(self, workflow: str) -> str | None:
        footing = self._current(workflow)
        return footing.lost if footing else None

    def _current(self, workflow: str) -> _Footing | None:
        """Returns what is known of the pass that has the claim, or `None` after its release."""
        footing = self._footings.get(workflow)
        claim = self._model.see(workflow).ledger.claim
        return (
            footing if footing and claim and claim.held and claim.token == footing.token else None
        )
