"""Mutants of the search for the newest workflows."""
# mypy: ignore-errors

from durable_core import keys
from mutants.registry import mutant
from mutants.store import Durable


async def by_id(old, self, *args):
    return sorted(await old(self, *args), key=lambda pair: pair[1], reverse=True)


async def only_unfinished(old, self, *args):
    return [pair for pair in await old(self, *args) if await self.result(pair[1]) is None]


async def only_this_queue(old, self, *args):
    elsewhere = {one.workflow for one in await self.workflows_by_name() if one.other_queue}
    return [pair for pair in await old(self, *args) if pair[1] not in elsewhere]


async def repeats_the_restarted(old, self, *args):
    page = await old(self, *args)
    return page + [pair for pair in page if keys.LIFE in await self.checkpointer.load(pair[1])]


async def only_the_name(old, self, prefix, *args):
    return await old(self, prefix.partition("/")[0] + "/", *args)


async def only_the_first_tag(old, self, prefix, tags, *args):
    return await old(self, prefix, dict(list(tags.items())[:1]), *args)


async def skips_ties(old, self, prefix, tags, before, limit):
    return await old(self, prefix, tags, before and (before[0], ""), limit)


async def repeats_the_last(old, self, prefix, tags, before, limit):
    return await old(self, prefix, tags, before and (before[0], before[1] + " "), limit)


mutant("CAT-NEWEST", "the ids give the order", Durable, newest=by_id)
mutant("CAT-NEWEST", "finished workflows are left out", Durable, newest=only_unfinished)
mutant("CAT-NEWEST", "other queues are left out", Durable, newest=only_this_queue)
mutant("CAT-NEWEST", "a restart adds a second pair", Durable, newest=repeats_the_restarted)
mutant("CAT-NEWEST-FILTER", "only the name counts", Durable, newest=only_the_name)
mutant("CAT-NEWEST-FILTER", "only the first tag counts", Durable, newest=only_the_first_tag)
mutant("CAT-NEWEST-PAGE", "a page ends all of its last time", Durable, newest=skips_ties)
mutant("CAT-NEWEST-PAGE", "a page repeats the last pair", Durable, newest=repeats_the_last)
