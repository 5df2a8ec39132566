"""Excerpts: some records of a history, without the rest."""

from collections.abc import Sequence
from functools import partial

from durable_conformance._suite._common import allowed_after, begun, together, touched_by_ten
from durable_conformance._support.case import shows
from durable_conformance._support.context import Bench
from durable_conformance._support.expect import answers, holds, raises, same
from durable_core.codec import JsonCodec, coding_of
from durable_core.contract import Excerpts, RecordSearch, ValueSearch
from durable_core.keys import inbox_key

TEXTS = ("paid", 'a "b" \\ c', "größe \U0001f600", "tab\there", "%_*[a]^$.", "a/b")


async def has_at_least(
    bench: Bench,
    workflow: str,
    wanted: Sequence[str],
    keys: Sequence[str] = (),
    *,
    mentioning: Sequence[str] = (),
    last: int = 0,
) -> None:
    """Checks that an excerpt has some records, and is a part of what `load` returns."""
    store = bench.as_a(Excerpts, bench.checkpointer)
    what = f"an excerpt of {keys} with mentioning={mentioning} and last={last}"
    found = await answers(store.excerpt(workflow, keys, mentioning=mentioning, last=last), what)
    loaded = await bench.checkpointer.load(workflow)
    holds(found.keys() >= set(wanted), f"{what} has {wanted}", found)
    same(list(found.items()), [one for one in loaded.items() if one[0] in found], what)


@shows("CKP-EXCERPT", of=Excerpts)
async def it_has_the_records_under_the_keys(bench: Bench) -> None:
    """An excerpt has each requested key once, in history order, and omits keys without a record."""
    workflow = bench.workflow()
    await has_at_least(bench, workflow, [], ["a"], mentioning=["a"], last=1)
    await bench.checkpointer.supply(bench.workflow(), "missing", 0)
    for number, key in enumerate(("z", "life:", *TEXTS, "a")):
        await bench.checkpointer.supply(workflow, key, [number])
    await has_at_least(bench, workflow, ["z", "life:", "a"], ["a", "missing", "life:", "z", "a"])
    await has_at_least(bench, workflow, TEXTS, TEXTS)
    store = bench.as_a(Excerpts, bench.checkpointer)
    await raises(store.excerpt(workflow, [""]), ValueError, "an excerpt of an empty key")
    await raises(store.excerpt(workflow, [], last=-1), ValueError, "an excerpt with last=-1")


@shows("CKP-EXCERPT", of=Excerpts)
async def it_has_the_entries_that_mention_a_text(bench: Bench) -> None:
    """`mentioning` finds a text as a string or as a dict key, at any depth of a message."""
    workflow, entries = bench.workflow(), dict[str, list[str]]()
    for text in TEXTS:
        await bench.checkpointer.supply(workflow, text, text)
        for value in (text, {text: 1}, {"deep": [{"in": text}]}):
            entry = await bench.checkpointer.append(workflow, value)
            entries.setdefault(text, []).append(entry.key)
    for text in TEXTS:
        await has_at_least(bench, workflow, entries[text], mentioning=[text])
    both = entries[TEXTS[0]] + entries[TEXTS[-1]]
    await has_at_least(bench, workflow, [*both, TEXTS[1]], TEXTS[1:2], mentioning=TEXTS[::5])
    every = [key for keys in entries.values() for key in keys]
    await has_at_least(bench, workflow, every, mentioning=TEXTS)


@shows("CKP-EXCERPT", of=Excerpts)
async def it_has_the_last_entries(bench: Bench) -> None:
    """`last` returns the newest messages, also after a restart and with gaps in their numbers."""
    turn = await begun(bench)
    workflow = turn.holder.workflow
    entries = [(await bench.checkpointer.append(workflow, number)).key for number in range(4)]
    await has_at_least(bench, workflow, entries[-2:], last=2)
    await bench.durable.restart(turn, 1, after=entries.pop(0))
    await has_at_least(bench, workflow, entries, last=10)
    entries.append(inbox_key(2**50))
    await bench.checkpointer.supply(workflow, entries[-1], "far")
    entries.append((await bench.checkpointer.append(workflow, "after")).key)
    await has_at_least(bench, workflow, entries[-3:], last=3)
    await has_at_least(bench, workflow, entries[-2:-1], mentioning=["far"])


@shows("CKP-EXCERPT", of=Excerpts)
async def a_long_inbox_is_searched_to_its_beginning(bench: Bench) -> None:
    """An excerpt reaches the first message of a long inbox, which a store may read in parts."""
    workflow = bench.workflow()
    first = await bench.checkpointer.append(workflow, "paid")
    for _ in range(11):
        entries = await together(*(bench.checkpointer.append(workflow, n) for n in range(50)))
        await bench.checkpointer.supply(workflow, f"after {entries[0].key}", 1)
    await has_at_least(bench, workflow, [first.key], mentioning=["paid"])
    await has_at_least(bench, workflow, [first.key], last=551)


@shows("CKP-EXCERPT", "codec", of=Excerpts)
async def another_codec_hides_no_entry(bench: Bench) -> None:
    """An entry is found although its encoding does not show the text."""
    store = (await bench.open(codec=Reversing())).checkpointer
    workflow = bench.workflow()
    entry = await store.append(workflow, "paid")
    found = await bench.as_a(Excerpts, store).excerpt(workflow, [], mentioning=["paid"])
    same(found, {entry.key: "paid"}, "an excerpt of what another codec has encoded")


class Reversing:
    """Writes JSON backwards."""

    def encode(self, value: object, /) -> str:
        """Returns the reversed text."""
        return JsonCodec().encode(value)[::-1]

    def decode(self, encoded: str, /) -> object:
        """Returns the value."""
        return JsonCodec().decode(encoded[::-1])


@shows("CKP-EXCERPT-COST", of=Excerpts)
async def it_has_nothing_else(bench: Bench) -> None:
    """An excerpt has no unrequested step result and, with JSON, no unrequested message."""
    workflow = bench.workflow()
    await together(*(bench.checkpointer.supply(workflow, f"k{n}", "paid") for n in range(20)))
    values = ("paid", "prepaid", "other", "last")
    entries = [(await bench.checkpointer.append(workflow, value)).key for value in values]
    store = bench.as_a(Excerpts, bench.checkpointer)
    found = await store.excerpt(workflow, ["k7"], mentioning=["paid"], last=1)
    coding = coding_of(bench.checkpointer)
    allowed = entries if coding is not None and not coding.is_json else [entries[0], entries[-1]]
    same([key for key in found if key not in allowed], ["k7"], "the other keys of an excerpt")
    same(list(await store.excerpt(workflow, ["k7"])), ["k7"], "the keys of an excerpt of one key")


@shows("CKP-EXCERPT-COST", "meter", of=Excerpts)
async def the_steps_are_not_read(bench: Bench) -> None:
    """What an excerpt touches does not grow with the records outside the inbox."""
    workflow, touched, written = bench.workflow(), list[int](), 0
    store = bench.as_a(Excerpts, bench.checkpointer)
    await bench.checkpointer.append(workflow, "paid")
    for size in (20, 2_000 if bench.long else 320):
        keys = (f"k{number}" for number in range(written, size))
        await together(*(bench.checkpointer.supply(workflow, key, "x" * 100) for key in keys))
        written = size
        excerpt = partial(store.excerpt, workflow, ["k7", "missing"], mentioning=["paid"], last=1)
        touched.append(await touched_by_ten(bench, excerpt, touched))
    holds(
        touched[1] <= allowed_after(touched[0]),
        f"ten excerpts touch at {written} records what they touch at 20: {touched[0]}",
        touched[1],
    )


@shows("CKP-HAVING", of=RecordSearch)
async def a_search_finds_the_workflows_that_have_a_key(bench: Bench) -> None:
    """`having` finds the given workflows that have the key, even with a value of `None`."""
    store = bench.as_a(RecordSearch, bench.checkpointer)
    plain, other, unasked, unknown = (bench.workflow() for _ in range(4))
    odd = bench.workflow('"größe", NULL')
    for workflow, key in ((plain, "a"), (other, "ab"), (odd, "a"), (unasked, "a")):
        await bench.checkpointer.supply(workflow, key, None)
    found = await answers(store.having("a", [plain, other, unknown, odd]), "a search")
    same(sorted(found), sorted([plain, odd]), "the workflows that have the key")
    same(list(await answers(store.having("a", []), "a search")), [], "a search of no workflows")


@shows("CKP-MENTIONING", "codec", of=ValueSearch)
async def a_search_finds_the_records_that_have_a_text(bench: Bench) -> None:
    """`mentioning` finds a text as a string or dict key, only under the given key and workflows."""
    checkpointer = (await bench.open(codec=JsonCodec())).checkpointer
    store = bench.as_a(ValueSearch, checkpointer)
    text = 'größe "%.*"'
    as_string, as_key, without, elsewhere, unasked, unknown = (bench.workflow() for _ in range(6))
    values = {as_string: [1, text], as_key: {text: 1}, without: "größe", unasked: text}
    for workflow, value in values.items():
        await checkpointer.supply(workflow, "a", value)
    await checkpointer.supply(elsewhere, "b", text)
    asked = [as_string, without, elsewhere, unknown, as_key]
    found = await answers(store.mentioning("a", text, asked), "a search")
    coding = coding_of(checkpointer)
    if coding is not None and not coding.is_json:
        found = [workflow for workflow in found if workflow != without]
    same(sorted(found), sorted([as_string, as_key]), "the workflows whose record has the text")
    same(list(await store.mentioning("a", text, [])), [], "a search of no workflows")


@shows("CKP-MENTIONING", "codec", of=ValueSearch)
async def another_codec_hides_no_record(bench: Bench) -> None:
    """A record is found although its encoding does not show the text."""
    store = (await bench.open(codec=Reversing())).checkpointer
    workflow = bench.workflow()
    await store.supply(workflow, "a", "paid")
    found = await bench.as_a(ValueSearch, store).mentioning("a", "paid", [workflow])
    same(list(found), [workflow], "a search of what another codec has encoded")
