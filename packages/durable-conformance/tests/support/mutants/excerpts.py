"""Mutants of excerpt."""
# mypy: ignore-errors

from durable_core.codec import Coding
from mutants.registry import mutant
from mutants.store import Checkpointer


async def by_key(old, self, *arguments, **options):
    return dict(sorted((await old(self, *arguments, **options)).items()))


def without(option):
    async def excerpt(old, self, *arguments, **options):
        options.pop(option, None)
        return await old(self, *arguments, **options)

    return excerpt


async def everything(old, self, workflow, *arguments, **options):
    await old(self, workflow, *arguments, **options)
    return await self.load(workflow)


async def record_by_record(old, self, workflow, *arguments, **options):
    for _ in await self.load(workflow):
        self.memory.see(workflow)
    return await old(self, workflow, *arguments, **options)


async def all_asked(old, self, key, workflows):
    return workflows


async def only_the_first(old, self, key, workflows):
    return await old(self, key, workflows[:1])


async def any_value(old, self, key, text, workflows):
    return await self.having(key, workflows)


async def first_mention(old, self, *args):
    return (await old(self, *args))[:1]


def as_json(old, self, texts):
    return old(Coding(None, str), texts)


mutant("CKP-EXCERPT", "it is sorted by key", Checkpointer, excerpt=by_key)
mutant("CKP-EXCERPT", "the inbox is not searched", Checkpointer, excerpt=without("mentioning"))
mutant("CKP-EXCERPT", "the last entries are left out", Checkpointer, excerpt=without("last"))
mutant("CKP-EXCERPT", "every encoding is taken for JSON", Coding, spellings=as_json)
mutant("CKP-EXCERPT-COST", "it is the whole history", Checkpointer, excerpt=everything)
mutant("CKP-EXCERPT-COST", "every record is read for it", Checkpointer, excerpt=record_by_record)
mutant("CKP-HAVING", "every workflow has the key", Checkpointer, having=all_asked)
mutant("CKP-HAVING", "only one workflow is searched", Checkpointer, having=only_the_first)
mutant("CKP-MENTIONING", "every record has the text", Checkpointer, mentioning=any_value)
mutant("CKP-MENTIONING", "the search ends at a match", Checkpointer, mentioning=first_mention)
mutant("CKP-MENTIONING", "every encoding is taken for JSON", Coding, spellings=as_json)
