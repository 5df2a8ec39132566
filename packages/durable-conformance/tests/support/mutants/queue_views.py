"""Mutants of `QueueViews`."""
# mypy: ignore-errors

import asyncio
from dataclasses import replace
from datetime import timedelta

from mutants.registry import mutant
from mutants.store import Durable


def with_the_default_lease(old, self, queue):
    view = old(self, queue)
    view._scheduler = type(view._scheduler)(self.memory, queue=queue, home=self._home)
    return view


def sharing_eight_connections(old, self, queue):
    view = old(self, queue)
    pool = vars(self).setdefault("pool", asyncio.Semaphore(8))
    begin = view.begin

    async def begin_on_a_connection(*arguments, **options):
        async with pool:
            return await begin(*arguments, **options)

    view.begin = begin_on_a_connection
    return view


mutant("QUE-VIEW", "a view is the store itself", Durable, in_queue=lambda old, self, queue: self)
mutant("QUE-VIEW", "a view forgets the lease", Durable, in_queue=with_the_default_lease)
mutant("QUE-VIEW-WAIT", "each wait holds a connection", Durable, in_queue=sharing_eight_connections)


def to_the_end(old, self, turn):
    return self.hand_back(turn, timedelta(0))


def as_a_first_attempt(old, self, turn):
    return old(self, replace(turn, delivery=replace(turn.delivery, attempt=1)))


def ranked_twice(old, self, turn):
    ahead = self.memory._queue(self._queue)._ahead.get(turn.holder.workflow, timedelta(0))
    return old(self, replace(turn, delivery=replace(turn.delivery, due=turn.delivery.due - ahead)))


async def unfenced(old, self, turn):
    await old(self, turn)
    await self.checkpointer.release(replace(turn.holder, token=turn.holder.token + 1))


mutant("QUE-PUT-BACK", "it goes to the end", Durable, put_back=to_the_end)
mutant("QUE-PUT-BACK", "it forgets the attempt", Durable, put_back=as_a_first_attempt)
mutant("QUE-PUT-BACK", "the priority counts twice", Durable, put_back=ranked_twice)
mutant("QUE-PUT-BACK", "it releases the next claim too", Durable, put_back=unfenced)
