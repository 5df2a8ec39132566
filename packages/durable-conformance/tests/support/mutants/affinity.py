"""Mutants of `Affinity`."""
# mypy: ignore-errors

from dataclasses import replace
from datetime import timedelta

from mutants.keeping import Keeping, KeepingHarness
from mutants.registry import mutant

HOUR = timedelta(hours=1)


def wrong(clause, text, **methods):
    mutant(clause, text, Keeping, on=KeepingHarness, **methods)


def does_nothing(_old, *_):
    pass


def own_workflows(self):
    return [workflow for workflow, one in self.preferences.items() if one.keeper is self]


def forgets_timers(old, self, turn, due, **report):
    if due is not None:
        self.periods.clear()
    return old(self, turn, due, **report)


def keepers_sleep_on(old, self):
    return set() if own_workflows(self) else old(self)


def only_fills(old, self, count, limit, waits):
    if count == limit:
        old(self, count, limit, waits)


def makes_no_room(old, self, holder):
    had_room = self.has_room
    old(self, holder)
    self.has_room = had_room


def overflows(old, self, turn, period):
    if period < timedelta(milliseconds=2**31):
        old(self, turn, period)


def asks_the_server(old, self, turn, period):
    self.last_token(turn.holder.workflow)
    old(self, turn, period)


def any_period(old, self, turn, _period):
    old(self, turn, HOUR)


wrong("AFF-FIRST", "a timer goes to anybody", pause=forgets_timers)
wrong("AFF-FIRST", "the keeper leaves its own wakeup", defers_to=lambda *_: True)
wrong("AFF-FIRST", "the keeper is not woken", sleepers=keepers_sleep_on)
wrong("AFF-FIRST", "a begin makes no room", note_turns=only_fills)
wrong("AFF-FIRST", "a preferred pause makes no room", become_keeper=makes_no_room)
wrong(
    "AFF-FIRST",
    "a begin that does not wait fills the keeper",
    note_turns=lambda old, self, count, limit, _: old(self, count, limit, True),
)
wrong("AFF-FIRST", "the period is 32 bits of milliseconds", prefer=overflows)
wrong("AFF-FIRST", "prefer makes a request", prefer=asks_the_server)
wrong("ANY-VALID", "prefer takes any period", prefer=any_period)


def restarts_the_grace(old, self, workflow, *arguments, **options):
    if workflow in self.preferences:
        self.preferences[workflow].deadline = None
    return old(self, workflow, *arguments, **options)


wrong("AFF-GRACE", "the grace is a second", grace=lambda *_: timedelta(seconds=1))
wrong("AFF-GRACE", "nobody wakes at its end", deadlines=lambda *_: [])
wrong("AFF-GRACE", "each message restarts it", deliver=restarts_the_grace)


def stops_silently(_old, self):
    self.has_room = False


def fills_silently(old, self, count, limit, waits):
    if waits and count == limit:
        self.has_room = False
    else:
        old(self, count, limit, waits)


wrong("AFF-ABSENT", "a keeper is never full", note_turns=does_nothing)
wrong("AFF-ABSENT", "a keeper never stops", stop=does_nothing)
wrong("AFF-ABSENT", "a keeper that fills wakes nobody", note_turns=fills_silently)
wrong("AFF-ABSENT", "a keeper that stops wakes nobody", stop=stops_silently)
wrong("AFF-ROOM", "a keeper with one slot is left everything", fits=lambda *_: True)


def prefers_again(old, self, holder):
    if holder.workflow in own_workflows(self):
        self.periods.setdefault(holder, HOUR)
    old(self, holder)


def also_keeps(old, self, turn, *arguments, **options):
    self.become_keeper(turn.holder)
    return old(self, turn, *arguments, **options)


def with_the_last_token(old, self, holder):
    current = replace(holder, token=self.last_token(holder.workflow))
    self.periods[current] = self.periods.pop(holder, None)
    old(self, current)


def outlasts_deletion(old, self, workflow, preference):
    return self.last_token(workflow) is None or old(self, workflow, preference)


wrong(
    "AFF-ONLY",
    "a begin that does not wait leaves it too",
    leaves=lambda old, self, workflow, now, _: old(self, workflow, now, True),
)
wrong("AFF-ONLY", "a preference lasts for later turns", become_keeper=prefers_again)
wrong("AFF-ONLY", "the period is always an hour", prefer=any_period)
wrong("AFF-ONLY", "a preference outlasts a claim", is_current=lambda *_: True)
wrong("AFF-ONLY", "fail makes a keeper", fail=also_keeps)
wrong("AFF-ONLY", "hand_back makes a keeper", hand_back=also_keeps)
wrong("AFF-ONLY", "a superseded pass makes a keeper", become_keeper=with_the_last_token)
wrong("AFF-ONLY", "a preference outlasts a deletion", is_current=outlasts_deletion)
wrong(
    "AFF-ONLY",
    "the keeper's queue does not matter",
    defers_to=lambda _, self, keeper: keeper is not self and keeper.has_room,
)


def counts_an_attempt(old, self, workflow, now):
    wakeups = self.wakeups.wakeups
    wakeups[workflow] = replace(wakeups[workflow], attempt=wakeups[workflow].attempt + 1)
    old(self, workflow, now)


def to_the_end(_old, self, workflow, now):
    self.wakeups._push(now, workflow)


def drops_the_priority(old, self, workflow, now):
    if self.wakeups._taken_at[workflow].due < now - HOUR / 2:
        to_the_end(old, self, workflow, now)
    else:
        old(self, workflow, now)


def reads_one_page(old, self, now, left):
    return old(self, now, left) if len(left) < 256 else None


def own_first(old, self, now, left):
    for workflow in own_workflows(self):
        wakeup = self.wakeups.wakeups.get(workflow)
        if wakeup is not None and wakeup.due <= now:
            return workflow
    return old(self, now, left)


def own_first_unless_paused(old, self, now, left):
    return None if self.wakeups.paused else own_first(old, self, now, left)


def own_despite_a_pause(old, self, now, left):
    return own_first(old, self, now, left) if self.wakeups.paused else old(self, now, left)


wrong("AFF-SAME", "to leave a wakeup counts as an attempt", leave_in_queue=counts_an_attempt)
wrong("AFF-SAME", "a left wakeup goes to the end", leave_in_queue=to_the_end)
wrong("AFF-SAME", "a left wakeup loses its priority", leave_in_queue=drops_the_priority)
wrong("AFF-SAME", "a page of left wakeups hides the rest", next_workflow=reads_one_page)
wrong("AFF-SAME", "a keeper takes its own first", next_workflow=own_first_unless_paused)
wrong("AFF-SAME", "a keeper ignores a paused queue", next_workflow=own_despite_a_pause)
