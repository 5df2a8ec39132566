"""Stores once what nodes write again and again, as when each returns the whole state.

Such a write is recorded as a *patch*: its exact form, in which a dict stands for items of an
earlier write, the *base*. No exact form has a dict of its own.

| In a list of a patch | Stands for |
| --- | --- |
| `{"same": [start, stop]}` | those items of the base's list |
| `{"patched": [index, patch]}` | that item of the base's list, with a patch of its own |
| anything else | itself |

A base is a recorded write and never the state, which a reducer may build differently on a replay.
It is named by its digest, so a patch yields the very value that the node wrote, or an error.
Tests: `test_repeated_state.py`.
"""

import hashlib
import json
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from typing import cast

from durable_ai._exact import METADATA, form_of
from durable_core.errors import DurableError

type Form = list[Form] | dict[str, Form] | str | float | None
type Write = list[Form]  # the channel, and then what `packed` returns

_PATCH = "patch of an earlier write"  # the tag of a patch
_LEAST_SAVED = 8_000  # characters; a write that repeats less is stored whole
_LEAST_SHARED = 40  # characters; a reference to a shorter item alone would save nothing
# In a list with this many items, even a short repeated item gets a reference, as more are likely to
# follow it.
_LONG_LIST = 40
# How deep patches may nest. Each adds two levels of JSON to the form's 150 at most.
_MAX_DEPTH = 20


@dataclass(frozen=True, slots=True)
class _Base:
    digest: str
    form: list[Form]
    size: int


class Repeats:
    """The large writes of one graph's nodes, in one pass.

    A patch refers only to a write from an earlier step of LangGraph. Any replay has read that
    before, whereas the nodes of one step return in any order.
    """

    def __init__(self) -> None:
        # The forms of earlier writes, by digest. A patched form shares items with its base.
        self._forms: dict[str, list[Form]] = {}
        # The last large write, by channel and by node.
        self._bases = defaultdict[str, dict[str, _Base]](dict)
        self._step: int | None = None
        self._of_step: dict[tuple[str, str], _Base] = {}

    def for_subgraph(self) -> Repeats:
        """Returns the `Repeats` of a new subgraph, which can refer to this graph's writes."""
        inner = Repeats()
        inner._forms = self._forms
        inner._bases.update((channel, dict(bases)) for channel, bases in self._bases.items())
        return inner

    def reach(self, step: int) -> None:
        """Notes the step of LangGraph in which a node begins."""
        if step != self._step:
            for (channel, node), base in self._of_step.items():
                self._bases[channel][node] = base
            self._step, self._of_step = step, {}

    def shortened(self, node: str, writes: list[Write]) -> list[Write]:
        """Returns a node's writes as they are recorded."""
        return [self._shorten(node, write) for write in writes]

    def restored(self, node: str, step_key: str, recorded: list[Write]) -> list[Write]:
        """Returns the writes in a record, and keeps them for later patches."""
        writes = [self._restore(step_key, write) for write in recorded]
        for write in writes:
            if (form := _form_in(write)) is not None:
                text = json.dumps(form)
                base = _Base(hashlib.sha256(text.encode()).hexdigest()[:32], form, len(text))
                # Keep forms of any size, so that stored patches stay readable if `_LEAST_SAVED`
                # changes.
                self._forms[base.digest] = form
                if base.size >= _LEAST_SAVED:
                    self._of_step[str(write[0]), node] = base
        return writes

    def _shorten(self, node: str, write: Write) -> Write:
        bases = self._bases.get(str(write[0]))
        if not bases or (form := _form_in(write)) is None:
            return write
        largest = max(bases.values(), key=lambda base: base.size)
        candidates = {base.digest: base.form for base in (bases.get(node, largest), largest)}
        patches: list[Form] = [
            [_PATCH, digest, _patch_of(form, base, _MAX_DEPTH)]
            for digest, base in candidates.items()
        ]
        shortest = min(patches, key=_size_of)
        if _size_of(form) - _size_of(shortest) < _LEAST_SAVED:
            return write
        return [write[0], "exact", "", shortest]

    def _restore(self, step_key: str, write: Write) -> Write:
        match write:
            case [channel, _, _, [tag, str(digest), list(patch)]] if tag == _PATCH:
                if digest not in self._forms:
                    raise DurableError(
                        f"the record of step {step_key!r} refers to what an earlier node wrote to "
                        f"{channel!r}, which this replay has not read: restore that node or its "
                        "record"
                    )
                return [channel, "exact", "", *_apply(patch, self._forms[digest])]
            case _:
                return write


def _form_in(write: Write) -> list[Form] | None:
    """Returns the exact form of a written value as a list, if it has one."""
    match write:
        case [channel, *_] if channel == METADATA:
            return None
        case [_, value]:
            form: Form = form_of(value)  # a copy, which no node can change
        case [_, _, _, exact]:
            form = exact
        case _:
            return None
    return [form]  # In a list, so that a patch can also refer to a value that is one long text.


def _size_of(form: Form) -> int:
    return len(json.dumps(form))


def _patch_of(items: list[Form], base: list[Form], depth: int) -> list[Form]:
    """Returns the patch that makes `items` from `base`. It compares JSON, because `True == 1`."""
    old_texts = [json.dumps(item) for item in base]
    positions = {text: index for index, text in reversed(list(enumerate(old_texts)))}
    patch: list[Form] = []
    start = stop = 0  # the range of the base's items that the patch's last entry repeats
    for index, item in enumerate(items):
        text = json.dumps(item)
        is_long = len(text) >= _LEAST_SHARED
        if start < stop < len(base) and old_texts[stop] == text:
            stop += 1
            patch[-1] = {"same": [start, stop]}
        elif text in positions and (is_long or len(items) >= _LONG_LIST):
            start, stop = positions[text], positions[text] + 1
            patch.append({"same": [start, stop]})
        else:
            start = stop = 0
            patch.append(_changed_item(item, base, index, depth) if is_long else item)
    return patch


def _changed_item(item: Form, base: list[Form], index: int, depth: int) -> Form:
    """Returns a new item, or a patch of the one that the base has at its index."""
    old = base[index] if index < len(base) else None
    if depth == 0 or not isinstance(item, list) or not isinstance(old, list):
        return item
    patched: Form = {"patched": [index, _patch_of(item, old, depth - 1)]}
    return min(item, patched, key=_size_of)


def _apply(patch: list[Form], base: list[Form]) -> list[Form]:
    return [item for entry in patch for item in _items_of(entry, base)]


def _items_of(entry: Form, base: list[Form]) -> Iterator[Form]:
    match entry:
        case {"same": [int(start), int(stop)]}:
            yield from base[start:stop]
        case {"patched": [int(index), list(patch)]}:
            # `_changed_item` patches only an item that is a list.
            yield _apply(patch, cast("list[Form]", base[index]))
        case _:
            yield entry
