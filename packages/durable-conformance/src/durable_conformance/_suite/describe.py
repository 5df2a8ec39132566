"""describe: the store has the abilities that it declares, and no others."""

from datetime import timedelta

from durable_conformance._suite._common import joins, lists, never_transacts, splits, transacts
from durable_conformance._support.case import shows
from durable_conformance._support.context import Bench
from durable_conformance._support.expect import Broken, answers, holds, raises, same
from durable_core.contract import Description
from durable_core.errors import Misconfigured

WORDS = ("no", "unknown", "yes")


@shows("DUR-DESCRIBE")
async def it_is_a_description(bench: Bench) -> None:
    """`describe()` of the store and both halves names a product and version, with valid values."""
    for part in (bench.durable, bench.checkpointer, bench.scheduler):
        described = await answers(part.describe(), "describe")
        holds(type(described) is Description, "describe gives a Description", described)
        holds(
            bool(described.product and described.version),
            "product and version are named",
            described,
        )
        for word in (
            described.survives_kill,
            described.survives_power_cut,
            described.survives_failover,
        ):
            holds(word in WORDS, f"one of {WORDS}", word)
        holds(described.poll >= timedelta(0), "the poll interval is not negative", described.poll)
        for flag in (
            described.transacts,
            described.undoes,
            described.interleaves,
            described.co_commits,
            described.joins,
            described.lists,
        ):
            holds(type(flag) is bool, "a capability is True or False", flag)
        holds(
            described.transacts or not (described.undoes or described.interleaves),
            "nothing is undone or interleaved without effects",
            described,
        )


@shows("DUR-DESCRIBE", "effects", when=transacts)
async def declared_effects_work(bench: Bench) -> None:
    """With `transacts` declared, an effect is applied, and with `undoes` a failed one is undone."""
    holder, described = await bench.claim(bench.workflow()), bench.description
    same(
        await answers(
            bench.checkpointer.transact(holder, "k", bench.effects.add("c", "done")), "transact"
        ),
        "done",
        "what transact gives",
    )
    same(await bench.effects.applied("c"), 1, "how often the effect is applied")
    await raises(
        bench.checkpointer.transact(holder, "f", bench.effects.fail("f", first=False)),
        Exception,
        "transact of an effect that fails",
    )
    same(
        await bench.effects.applied("f"),
        0 if described.undoes else 1,
        f"what a failed effect leaves, with undoes={described.undoes}",
    )


@shows("DUR-DESCRIBE", when=never_transacts)
async def undeclared_effects_are_refused(bench: Bench) -> None:
    """A store that does not declare `transacts` refuses `transact` with Misconfigured."""
    holder = await bench.claim(bench.workflow())
    await raises(
        bench.checkpointer.transact(holder, "k", object()),
        Misconfigured,
        "transact on a store that says it has no effects",
    )


@shows("DUR-DESCRIBE")
async def catalog_and_joined_are_there_when_declared(bench: Bench) -> None:
    """`workflows` and `sweep` exist exactly if `lists` is declared, and `joined` if `joins` is."""
    described, parts = bench.description, (bench.durable, bench.checkpointer, bench.scheduler)
    for name, declared in (
        ("workflows", described.lists),
        ("sweep", described.lists),
        ("joined", described.joins),
    ):
        there = any(hasattr(part, name) for part in parts)
        same(
            there,
            declared,
            f"whether {name} is there, with lists={described.lists} and joins={described.joins}",
        )


@shows("DUR-DESCRIBE", "joined", when=joins)
async def a_declared_join_works(bench: Bench) -> None:
    """In a store that declares `joins`, a write in the application's transaction is committed."""
    workflow = bench.workflow()
    async with bench.harness.application(bench.at) as application:
        await answers(
            application.client.arrive(workflow, "k", 1), "arrive in an application's transaction"
        )
        await application.commit()
    same(await bench.checkpointer.load(workflow), {"k": 1}, "load after the application's commit")


@shows("DUR-DESCRIBE", when=lists)
async def a_declared_catalog_works(bench: Bench) -> None:
    """A store that declares `lists` lists a workflow that has a record."""
    workflow = bench.workflow()
    await bench.checkpointer.supply(workflow, "k", 1)
    listed = await answers(bench.catalog.workflows(prefix=workflow), "workflows")
    same([one.workflow for one in listed], [workflow], "what is listed")


@shows("DUR-DESCRIBE", when=splits)
async def a_pair_says_the_weaker_word(bench: Bench) -> None:
    """A split store declares only what both halves promise, the slower poll, and both names."""
    one, other, pair = (
        await bench.checkpointer.describe(),
        await bench.scheduler.describe(),
        bench.description,
    )
    for name in ("survives_kill", "survives_power_cut", "survives_failover"):
        weaker = min((getattr(one, name), getattr(other, name)), key=WORDS.index)
        same(
            getattr(pair, name),
            weaker,
            f"{name} of the pair, of {getattr(one, name)!r} and {getattr(other, name)!r}",
        )
    for described in (one, other):
        holds(
            described.product in pair.product, f"the pair names {described.product!r}", pair.product
        )
        holds(
            pair.poll >= described.poll,
            f"the pair's poll interval is no shorter than {described.poll}",
            pair.poll,
        )
    same((pair.co_commits, pair.joins), (False, False), "whether the pair co-commits and joins")
    if pair.co_commits:
        raise Broken("a pair of two stores does not co-commit", "it says so")
