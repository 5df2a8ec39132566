"""Mutants of the views by name, and of the roster."""
# mypy: ignore-errors

from dataclasses import replace

from durable_conformance.memory._store import Memory
from mutants.registry import mutant
from mutants.store import Durable


def only_its_own_queue(old, self, own):
    return [one for one in old(self, own) if not one.other_queue]


def as_its_own_queue_sees_them(old, self, queue):
    return [self.see(one.workflow, queue) for one in old(self, queue)]


async def without_oldest(old, self):
    return [replace(one, oldest=None) for one in await old(self)]


async def running_counts_as_due(old, self):
    return [replace(one, due=one.due + one.running, running=0) for one in await old(self)]


def ignores(option):
    async def workflows_by_name(old, self, **options):
        options.pop(option, None)
        return await old(self, **options)

    return workflows_by_name


def keeps_the_first(old, self, profile, keep):
    if (profile.worker, profile.queue) not in self._profiles:
        old(self, profile, keep)


async def no_names_are_all(old, self, worker, concurrency, names, keep):
    await old(self, worker, concurrency, names or None, keep)


def only_the_active(old, self):
    return [one for one in old(self) if one.is_active]


def always_active(old, self):
    return [replace(one, is_active=True) for one in old(self)]


mutant("CAT-NAMES", "other queues are left out", Memory, _woken=only_its_own_queue)
mutant("CAT-NAMES", "there is no oldest", Durable, counts_by_name=without_oldest)
mutant("CAT-NAMES", "a claim is ignored", Durable, counts_by_name=running_counts_as_due)
mutant("CAT-FAILURES", "they are taken for waiting", Memory, states=as_its_own_queue_sees_them)
mutant("CAT-NAMED", "the name is ignored", Durable, workflows_by_name=ignores("name"))
mutant("CAT-NAMED", "the queue is ignored", Durable, workflows_by_name=ignores("queue"))
mutant("CAT-NAMED", "every page is the first", Durable, workflows_by_name=ignores("after"))
mutant("CAT-ANNOUNCE", "the first profile stays", Memory, _announce=keeps_the_first)
mutant("CAT-ANNOUNCE", "no names are all names", Durable, announce=no_names_are_all)
mutant("CAT-ROSTER", "a stopped worker is left out", Memory, _roster=only_the_active)
mutant("CAT-ROSTER", "a silent worker is active", Memory, _roster=always_active)
