"""Mutants of `Filer`."""
# mypy: ignore-errors

from dataclasses import replace
from functools import partial

from durable_conformance import _reference as reference
from durable_conformance.memory import _filing
from durable_core.backend import filing
from durable_core.errors import NotEncodable
from durable_core.keys import INPUT
from mutants.footed import FootedCheckpointer, FootedDurable, FootedHarness
from mutants.registry import as_current, claimed, ledger, mutant, without, woken
from mutants.store import Datastore, Durable


def nothing(*_):
    return None


def own_state(change):
    """Changes the holder's workflow after a call that has filed."""

    def call(old, states, now, *rest):
        (own, *others), answer = old(states, now, *rest)
        return [change(own, now) if answer is True else own, *others], answer

    return call


def each_finished(change):
    return lambda old, *arguments: change(old(*arguments))


def restarting(**changes):
    def call(old, states, now, turn, restart, finished):
        return old(states, now, turn, replace(restart, **changes), finished)

    return call


def answering(wrong, instead):
    def call(old, *arguments):
        states, answer = old(*arguments)
        return states, instead if answer is wrong else answer

    return call


# --------------------------------------------------------------------------------------- FIL-ABLE


async def files_anyway(old, self, *arguments):
    self.can_file = lambda: True
    try:
        return await old(self, *arguments)
    finally:
        del self.can_file


mutant("FIL-ABLE", "it files all the same", Durable, can_file=lambda *_: False, file=files_anyway)
mutant("FIL-ABLE", "it never files", _filing, file=lambda _, states, *rest: (states, False))

# ------------------------------------------------------------------------------------- FIL-ATOMIC


def in_order_of_keys(old, state, now, writer, records):
    return old(state, now, writer, dict(sorted(records.items())))


def without_worker(old, state, now, writer, records):
    return old(state, now, replace(writer, worker=""), records)


def first_hundred(old, states, *rest):
    changed, answer = old(states[:101], *rest)
    return changed + states[101:], answer


async def own_records_first(old, self, holder, records, finished):
    try:
        return await old(self, holder, records, finished)
    except NotEncodable:
        await old(self, holder, records, {})
        raise


def only_while_live(old, states, now, *rest):
    is_live = reference.held_until(states[0], now)
    return old(states, now, *rest) if is_live else (states, reference.FENCED)


splits = partial(mutant, "FIL-ATOMIC")
splits("it sorts the keys", _filing, _with_records=in_order_of_keys)
splits("it forgets the worker", _filing, _with_records=without_worker)
splits("it stops after a hundred", _filing, file=first_hundred)
splits("it releases the claim", _filing, file=own_state(lambda own, _: claimed(own, held=False)))
splits("it writes before it has encoded all", Durable, file=own_records_first)
splits("it refuses an expired claim", _filing, file=only_while_live)
splits("the pass does not build on it", FootedDurable, on=FootedHarness, note_filed=nothing)

# ----------------------------------------------------------------------------------- FIL-FINISHED


def unannounced(old, self, *arguments):
    watchers, self._watchers = self._watchers, {}
    try:
        return old(self, *arguments)
    finally:
        self._watchers = watchers


def never_expires(old, self, workflow, kept, now):
    if kept.claim is None or kept.claim.token:
        old(self, workflow, kept, now)


hides = partial(mutant, "FIL-FINISHED")
hides("it wakes no watcher", Datastore, _change_together=unannounced)
hides("it has no input", _filing, _finished=each_finished(lambda one: without(one, INPUT)))
hides("it is not recent", _filing, _finished=each_finished(lambda one: ledger(one, claim=None)))
hides("it never expires", Datastore, _keep_expiry=never_expires)

# -------------------------------------------------------------------------------------- FIL-TAKEN


def overwriting(is_ignored):
    def call(old, states, *rest):
        own, *others = states
        blank = [reference.State(one.workflow) if is_ignored(one) else one for one in others]
        return old([own, *blank], *rest)

    return call


def keeps_own_records(old, states, now, holder, records, finished):
    changed, answer = old(states, now, holder, records, finished)
    if answer is False:
        changed[0] = old(states[:1], now, holder, records, {})[0][0]
    return changed, answer


def checks_only_the_last_key(old, states, now, holder, records, finished):
    own = without(states[0], next(iter(records)))
    return old([own, *states[1:]], now, holder, records, finished)


repeats = partial(mutant, "FIL-TAKEN")
repeats("it replaces a workflow", _filing, file=overwriting(lambda _: True))
repeats(
    "it looks only for an input",
    _filing,
    file_and_restart=overwriting(lambda one: INPUT not in one.ledger.records),
)
repeats("it keeps its own records", _filing, file=keeps_own_records)
repeats("it replaces a record", _filing, file=checks_only_the_last_key)

# ------------------------------------------------------------------------ FIL-REPEAT and FIL-FENCED


def refuses_a_repeat(old, states, *rest):
    changed, answer = old(states, *rest)
    return changed, False if answer is True and changed[0] is states[0] else answer


def for_any_token(old, states, now, holder, *rest):
    return old(states, now, as_current(states[0], holder), *rest)


def also_when_released(old, states, *rest):
    return old([claimed(states[0], held=True), *states[1:]], *rest)


def unchecked(name):
    return lambda old, self, holder, call: () if call == name else old(self, holder, call)


mutant("FIL-REPEAT", "a repeat is taken", _filing, file=refuses_a_repeat)
mutant("FIL-REPEAT", "any writer counts", _filing, file=answering(False, True))
mutant("FIL-FENCED", "any token will do", _filing, file=for_any_token)
mutant("FIL-FENCED", "a released pass files", _filing, file=also_when_released)
mutant("FIL-FENCED", "it says taken", _filing, file_and_restart=answering(reference.FENCED, False))
for _name in ("file", "file_and_restart"):
    mutant(
        "FIL-FENCED",
        f"{_name} ignores a loss",
        FootedCheckpointer,
        on=FootedHarness,
        check=unchecked(_name),
    )

# -------------------------------------------------------------------------------------- FIL-VALID


def any_records(_, workflow, records, encode, **options):
    return filing._encode_history(workflow, records or {"k": 1}, encode)


def any_histories(_, workflow, finished, encode):
    return {one: filing._encode_history(one, finished[one], encode) for one in finished}


mutant("FIL-VALID", "it takes any key", filing, encode_records=any_records)
mutant("FIL-VALID", "it takes any history", filing, encode_finished=any_histories)

# ------------------------------------------------------------------------------------ FIL-RESTART


def sleeps_over_a_message(old, states, *rest):
    return old([woken(states[0], newer=False), *states[1:]], *rest)


def releases_the_next(old, states, now, *rest):
    (own, *others), answer = old(states, now, *rest)
    return [claimed(own, held=False), *others], answer


ends = partial(mutant, "FIL-RESTART")
ends("it keeps read messages", _filing, file_and_restart=restarting(after=""))
ends("it forgets the waits", _filing, file_and_restart=restarting(waiting=()))
ends("it forgets the due time", _filing, file_and_restart=restarting(due=None))
ends("it is due at once", _filing, file_and_restart=own_state(reference.make_due))
ends("it sleeps over a message", _filing, file_and_restart=sleeps_over_a_message)

ends_twice = partial(mutant, "FIL-RESTART-REPEAT")
ends_twice("a repeat is taken", _filing, file_and_restart=refuses_a_repeat)
ends_twice("a repeat releases the next pass", _filing, file_and_restart=releases_the_next)
ends_twice(
    "it forgets the senders",
    _filing,
    file_and_restart=own_state(lambda own, _: ledger(own, sent=())),
)

# --------------------------------------------------------------------------- ANY-NAMES and ANY-MANY


def folding_keys(old, state, now, writer, records):
    return old(state, now, writer, {key.lower(): value for key, value in records.items()})


mutant("ANY-NAMES", "filed keys lose their case", _filing, _with_records=folding_keys)
mutant("ANY-MANY", "it files a hundred workflows", _filing, file_and_restart=first_hundred)
