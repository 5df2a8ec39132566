"""The state of one entity: how it is made, read and stored.

[RUN-ENTITY-FIELDS] No field of a stored state is dropped. A field that the class lacks is kept with
    a warning, unless the class reads it under another name. Inside a nested class, such a field
    fails the request, unless `removed=` lets the request drop it.
[RUN-ENTITY-DEFAULT] If the class does not read a stored field that `removed=` does not name, and
    the stored state lacks a field of the class, the request fails before the function is called.
    `state` raises. `replay` reports such a stored field even if the state lacks none.
[RUN-ENTITY-KEYS] For RUN-ENTITY-DEFAULT, a key of a nested `TypedDict` is a field if the code that
    has stored the state declared it. Other keys of that dict are kept, and fail no request.
[RUN-ENTITY-WHOLE] The next request gets the state that the function has left. If a part at any
    depth would come back changed, the request fails before anything is saved, and names the part.
    That includes excluded fields, attributes that are private or no fields, a subclass, the default
    of a defaultdict, and a change of a class's own container without an annotation. These may
    differ: what a read has made and the function has left alone, unless it is generated data,
    such as an id or a time; a `cached_property`; a private compiled pattern; the type of a
    container; and the JSON form under `Any`.
[RUN-ENTITY-WARN] A state of 100,000 bytes is logged, once for each entity.
[RUN-ENTITY-NEW] All passes of a request begin with the same state, also if a default of the class
    varies, as `uuid4` does.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Never, cast, get_origin

from durable_core.backend.sizes import warn_once
from durable_core.contract import Checkpointer
from durable_core.engines.stores import least_size
from durable_core.engines.values import fields_of, unwrap
from durable_core.errors import Misconfigured, NotEncodable, NotParsed
from durable_core.parsing import as_declared, check_parser, parsed
from durable_flow.entities._errors import UnknownToThisCode
from durable_flow.entities._records.forms import FIRST_STATE, Saved, Timer, line_of
from durable_flow.entities._request.draft import RequestNotes
from durable_flow.entities._sending.dropped import annotations_in
from durable_flow.entities._sending.messages import as_text, has_fields
from durable_flow.entities._state.class_change import ClassChange, keys_of, lists_its_keys
from durable_flow.entities._state.declared_keys import DeclaredKeys, KeyChanges
from durable_flow.entities._state.fields import empty_dicts_in, lost_fields, with_defaults
from durable_flow.entities._state.former_fields import FormerFields
from durable_flow.entities._state.losses import Loss, Losses
from durable_flow.entities._state.shared import Copies, Shared
from durable_flow.runtime.events import log

_CONTAINERS: tuple[type, ...] = (list, dict, set)
_LARGE_STATE = 100_000  # bytes


@dataclass(frozen=True, slots=True)
class OpenState:
    """The state that a request works on.

    Attributes:
        value: The argument of the entity's function.
        default: The stored form of a state that need not be saved, if the key has none yet.
        foreign: The stored fields that the class lacks.
        losses: Knows what the state held before the function got it.
        shared: Copies of the containers that its classes define, from the same moment.
    """

    value: object
    default: object
    foreign: Mapping[str, object]
    losses: Losses
    shared: Copies

    def is_unchanged_default(self, stored: object) -> bool:
        """Returns whether the key had no state, and `stored` is still the default.

        This compares texts, since `==` of a custom codec's object may leave fields out.
        """
        if self.default is None:
            return False
        if as_text({"value": stored}) != as_text({"value": self.default}):
            return False
        # The text is the same for an empty dict and for an instance without fields.
        return empty_dicts_in(stored) == empty_dicts_in(self.default)


class States:
    """Converts states by the annotation of an entity's function."""

    def __init__(self, name: str, annotation: Callable[[], object], former: FormerFields) -> None:
        self._name = name
        self._former = former
        self._annotation = annotation
        self._logged: set[str] = set()

    @cached_property
    def declared(self) -> Callable[..., object]:
        """The class of the state. Raises: `Misconfigured` if it cannot be a state."""
        declared = cast("Callable[..., object]", self._annotation())  # checked below
        state = None
        with suppress(TypeError, ValueError):
            state = _new(declared)
        if not _can_change(state):
            raise Misconfigured(
                f"entity {self._name!r} changes its state in place: annotate it as a list, a dict, "
                "or a dataclass or model that is not frozen and has a default for each field"
            )
        check_parser(declared)
        self._former.check_unused(dict.fromkeys(keys_of(declared)))
        return declared

    def read(self, workflow: str, stored: object) -> object:
        """Parses a stored state, or makes a new one for `None`."""
        if stored is None:
            return _new(self.declared)
        return parsed(workflow, "state", self.declared, self._former.rename(stored))

    def read_checked(
        self, checkpointer: Checkpointer[Never], workflow: str, saved: Saved
    ) -> object:
        """Parses a state for `Entity.state`. Raises `Misconfigured` if a field seems renamed."""
        state = self.read(workflow, saved["state"])
        with suppress(NotEncodable):  # a state that cannot be stored again may still be read
            change = self._compare(checkpointer, workflow, saved, state)
            if (found := change.describe_rename()) is not None:
                raise Misconfigured(self._explain(found))
        return state

    def check_fields(self, records: RequestNotes, saved: Saved) -> None:
        """Raises if the class does not read some stored field.

        `replay` calls this. It runs the newer code, so a rollback cannot explain the missing field.
        """
        state = self.read(records.workflow, saved["state"])
        change = self._compare(records.checkpointer, records.workflow, saved, state)
        if (found := change.describe_loss()) is not None:
            raise UnknownToThisCode(self._explain(found))

    async def open(self, records: RequestNotes, saved: Saved | None) -> OpenState:
        """Returns the state for a pass of a request."""
        stored = None if saved is None else saved["state"]
        if FIRST_STATE in records:
            stored = records[FIRST_STATE]
        stored = self._former.rename(stored)
        state = self.read(records.workflow, stored)
        understood = self._as_stored(records, state)
        foreign: dict[str, object] = {}
        differs = understood != stored  # either the state is new, or its class has changed
        keys = self._compare_keys(stored, saved)
        if differs or self._lists_its_keys or keys.dropped:
            self._refuse_change(records, stored, state, understood, keys)
        if differs:
            if FIRST_STATE not in records and self._reread(records, stored) != understood:
                first = records.as_stored("state", with_defaults(stored, understood))
                # The function gets the defaults as they are read back, so they must survive being
                # stored.
                self._check_whole(records, self._losses_of(records, state, first), first)
                await records.note(FIRST_STATE, first)
                return await self.open(records, None)
            foreign = self._foreign_fields(stored, understood)
        default = understood if stored is None else None
        # Do not pass `stored`: it shares unparsed parts with `state`, which the function changes.
        losses = self._losses_of(records, state, _with_fields(records, understood, foreign))
        return OpenState(state, default, foreign, losses, self._shared.copy())

    def close(self, records: RequestNotes, state: OpenState) -> object:
        """Returns the stored form of a state that the function has changed."""
        own = self._as_stored(records, state.value)
        stored = _with_fields(records, own, self._fields_to_keep(records, own, state.foreign))
        self._check_whole(records, state.losses, stored)
        _refuse(records.workflow, self._shared.find_change(records.workflow, state.shared))
        _warn_of_size(records.workflow, stored)
        return stored

    def as_saved(self, stored: object, timers: list[Timer]) -> Saved:
        """Returns what a key keeps of a state that this code has stored."""
        saved = Saved(state=stored, timers=timers)
        if outline := DeclaredKeys(self.declared, stored).outline():
            saved["outline"] = outline
        return saved

    @cached_property
    def _classes(self) -> list[type]:
        kinds = (get_origin(one) or one for one in annotations_in(self.declared))
        return [kind for kind in kinds if isinstance(kind, type) and fields_of(kind) is not None]

    @cached_property
    def _lists_its_keys(self) -> bool:
        return lists_its_keys(self.declared)

    @cached_property
    def _shared(self) -> Shared:
        return Shared(self._classes)

    def _losses_of(self, records: RequestNotes, state: object, stored: object) -> Losses:
        read_again = partial(self.read, records.workflow, stored)
        return Losses(state, self._classes, read_again)

    def _check_whole(self, records: RequestNotes, losses: Losses, stored: object) -> None:
        """Raises if the state cannot be read back whole, to fail this request and not the next."""
        _refuse(records.workflow, losses.find(self.read(records.workflow, stored)))

    def _fields_to_keep(
        self, records: RequestNotes, stored: object, foreign: Mapping[str, object]
    ) -> dict[str, object]:
        """Returns the stored fields that the class lacks, and does not read under another name."""
        if not foreign:
            return {}
        own = cast("Mapping[str, object]", stored)  # a state with such fields is a mapping
        expected = self._reread(records, own)
        kept = {
            name: value
            for name, value in foreign.items()
            if name not in own and self._reread(records, {**own, name: value}) == expected
        }
        for name in kept.keys() - self._logged:
            self._logged.add(name)
            if not self._former.is_removed((name,)):
                log.warning("entity %r keeps the field %r, which its class lacks", self._name, name)
        return kept

    def _as_stored(self, records: RequestNotes, state: object) -> object:
        return records.as_stored("state", as_declared(self.declared, state))

    def _reread(self, records: RequestNotes, stored: object) -> object:
        """Parses a stored state and returns its new stored form, or `None` if parsing fails."""
        try:
            return self._as_stored(records, self.read(records.workflow, stored))
        except NotParsed:
            return None

    def _foreign_fields(self, stored: object, understood: object) -> dict[str, object]:
        """Returns the top-level fields of a stored state that its class lacks."""
        # used only if a top-level field is lost
        fields = cast("Mapping[str | int, object]", stored)
        lost = lost_fields(stored, understood)
        return {str(name): fields[name] for *outer, name in lost if not outer}

    def _refuse_change(
        self,
        records: RequestNotes,
        stored: object,
        state: object,
        understood: object,
        keys: KeyChanges,
    ) -> None:
        """Raises if a field seems renamed, or a nested class lacks a stored field.

        Call this before `FIRST_STATE` is recorded, whose defaults would hide a rename.
        """
        if stored is None:
            return
        self._former.check_unused(understood)  # `declared` has checked only the top level
        reread = partial(self._reread, records)
        change = ClassChange(self.declared, self._former, stored, state, understood, reread, keys)
        if (found := change.describe_rename() or change.describe_nested_loss()) is not None:
            raise UnknownToThisCode(self._explain(found))

    def _compare(
        self, checkpointer: Checkpointer[Never], workflow: str, saved: Saved, state: object
    ) -> ClassChange:
        """Compares a stored state with its class, for a caller that has no request's records."""

        def reread(other: object) -> object:
            try:
                read = self.read(workflow, other)
            except NotParsed:
                return None
            return checkpointer.roundtrip(as_declared(self.declared, read))

        understood = checkpointer.roundtrip(as_declared(self.declared, state))
        stored = self._former.rename(saved["state"])
        keys = self._compare_keys(stored, saved)
        return ClassChange(self.declared, self._former, stored, state, understood, reread, keys)

    def _compare_keys(self, stored: object, saved: Saved | None) -> KeyChanges:
        if saved is None or "outline" not in saved:
            return KeyChanges([], [])
        outline: object = saved["outline"]
        with suppress(Misconfigured):  # the former class had both names, unlike this state
            outline = self._former.rename(outline)
        return DeclaredKeys(self.declared, stored).changes_since(outline)

    def _explain(self, found: str) -> str:
        return f"the state of entity {self._name!r} {found}"


def _with_fields(records: RequestNotes, stored: object, fields: Mapping[str, object]) -> object:
    if not fields:
        return stored
    own = cast("Mapping[str, object]", stored)  # a state with such fields is a mapping
    # A parser sees the value's metadata only after this round trip through the codec.
    return records.as_stored("state", {**own, **fields})


def _refuse(request: str, loss: Loss | None) -> None:
    """Fails the request if storing its state would lose something. [RUN-ENTITY-WHOLE]"""
    if loss is not None:
        raise Misconfigured(f"entity {line_of(request)!r} would lose {loss.what}: {loss.remedy}")


def _warn_of_size(workflow: str, stored: object) -> None:
    """Warns once for each entity of a large state. [RUN-ENTITY-WARN]"""
    if (size := least_size(stored)) >= _LARGE_STATE:
        warn_once(
            workflow,
            "state",
            f"its state has at least {size:,} bytes, and each request stores two copies of it",
            "Keep what grows in a table of your own, or give your workers a retention",
        )


def _new(declared: Callable[..., object]) -> object:
    """Returns a default state. `typing.Dict[str, int]` cannot be called, but its origin can."""
    kind = unwrap(declared)
    origin = get_origin(kind)
    return cast("Callable[[], object]", origin if origin in _CONTAINERS else kind)()


def _can_change(state: object) -> bool:
    kind = type(state)
    if isinstance(state, _CONTAINERS):
        return True
    of_dataclass = getattr(kind, "__dataclass_params__", None)
    options = of_dataclass or getattr(kind, "__struct_config__", None)
    is_frozen = getattr(options, "frozen", False) or getattr(kind, "model_config", {}).get("frozen")
    return has_fields(kind) and not is_frozen and not isinstance(state, tuple)
