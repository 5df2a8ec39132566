"""What a parser takes, how a refusal reads, and typed values on their way through the codec and
back.

Clauses: [RUN-PARSE] [CDC-PLAIN]
"""

from __future__ import annotations

import enum
import functools
from collections.abc import Awaitable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from types import NoneType
from typing import (
    TYPE_CHECKING,
    Annotated,
    Literal,
    NamedTuple,
    NewType,
    NotRequired,
    Optional,
    TypedDict,
    assert_type,
)
from uuid import UUID

import msgspec
import pydantic
import pytest

from durable_core._values.readers import moment
from durable_core.codec import JsonCodec
from durable_core.contract import Entry
from durable_core.errors import DurableError, GiveUp, Misconfigured, NotEncodable, NotParsed
from durable_core.parsing import Parser, check_parser, optional, parsed, returned_by
from durable_flow.runtime import in_thread
from durable_flow.runtime.run import Run

if TYPE_CHECKING:
    from fractions import Fraction

STORED: list[object] = [
    None,
    True,
    False,
    0,
    1,
    0.0,
    1.0,
    "",
    "1",
    "None",
    "false",
    [],
    [1],
    {},
    {"a": 1},
]
CLASSES: list[type[object]] = [str, int, bool, list, dict, NoneType]
UserId = NewType("UserId", str)


class Colour(enum.Enum):
    RED = "red"


class Size(enum.IntEnum):
    SMALL = 1


@dataclass
class Page:
    number: int
    lines: list[str] = field(default_factory=list[str])
    after: Page | None = None


class Place(NamedTuple):
    x: int
    y: float


class Order(TypedDict):
    number: int
    when: datetime
    note: NotRequired[str]


class Doc(pydantic.BaseModel):
    title: str
    due: datetime
    price: Decimal = Decimal("1.50")


class Strict(pydantic.BaseModel):
    model_config = pydantic.ConfigDict(strict=True, populate_by_name=True)
    due: date = pydantic.Field(alias="dueOn")


class Row(msgspec.Struct):
    at: datetime
    ids: list[UUID]


@dataclass
class UserName:
    by: str


class Reply:
    def __init__(self, text: str) -> None:
        self.text = text


def as_reply(value: object) -> Reply:
    match value:
        case {"text": str(text)}:
            return Reply(text)
        case _:
            raise KeyError("text")


async def as_coroutine(value: object) -> str:
    return str(value)


class Reader:
    def read(self, value: object) -> int:
        return parsed("inner", "inner", int, value)

    async def read_later(self, value: object) -> int:
        return self.read(value)

    def __call__(self, value: object) -> str:
        return f"<{value}>"


# ------------------------------------------------------------------------------------- typed values

NOON = datetime(2026, 10, 25, 12, 0, 0, 1, tzinfo=timezone(timedelta(hours=2)))
ID = UUID("12345678-1234-5678-1234-567812345678")
TYPED: list[tuple[object, Parser[object], str]] = [
    (NOON, datetime, '"2026-10-25T12:00:00.000001+02:00"'),
    (date(2026, 1, 2), date, '"2026-01-02"'),
    (time(3, 4), time, '"03:04:00"'),
    (timedelta(minutes=1.5), timedelta, "90.0"),
    (Decimal("1.50"), Decimal, '"1.50"'),
    (ID, UUID, f'"{ID}"'),
    (Colour.RED, Colour, '"red"'),
    (Size.SMALL, Size, "1"),
    (
        Page(1, ["a"], Page(2)),
        Page,
        '{"after":{"after":null,"lines":[],"number":2},"lines":["a"],"number":1}',
    ),
    (Place(1, 2.5), Place, "[1,2.5]"),
    ({"number": 1, "when": NOON}, Order, '{"number":1,"when":"2026-10-25T12:00:00.000001+02:00"}'),
    (
        Doc(title="x", due=NOON, price=Decimal("1.50")),
        Doc,
        '{"due":"2026-10-25T12:00:00.000001+02:00","price":"1.50","title":"x"}',
    ),
    (Strict(dueOn=date(2026, 1, 2)), Strict, '{"dueOn":"2026-01-02"}'),
    (Row(NOON, [ID]), Row, f'{{"at":"2026-10-25T12:00:00.000001+02:00","ids":["{ID}"]}}'),
    (
        [Page(1), Page(2)],
        list[Page],
        '[{"after":null,"lines":[],"number":1},{"after":null,"lines":[],"number":2}]',
    ),
    ({"a": Decimal(1)}, dict[str, Decimal], '{"a":"1"}'),
    ((1, Colour.RED), tuple[int, Colour], '[1,"red"]'),
    ((1, 2), tuple[int, ...], "[1,2]"),
]


@pytest.mark.parametrize(
    ("value", "parse", "text"), TYPED, ids=lambda given: getattr(given, "__name__", None)
)
def test_a_typed_value_is_held_in_its_plain_form_and_comes_back(
    value: object, parse: Parser[object], text: str
) -> None:
    """CDC-PLAIN: another language can read what is stored, and the parser makes the value again."""
    codec = JsonCodec()
    assert codec.encode(value) == text
    again = parsed("w", "k", parse, codec.decode(text))
    assert again == value
    assert type(again) is type(value)


@pytest.mark.parametrize(
    ("value", "why"),
    [
        (datetime(2026, 1, 1), "has no time zone"),
        (Page(1, [datetime(2026, 1, 1)]), "has no time zone"),  # type: ignore[list-item] # pyright: ignore
        (Page(1, {"a"}), r"\['lines'\] is of type set"),  # type: ignore[arg-type] # pyright: ignore
        (b"bytes", "of type bytes"),
        (Reply("x"), "Reply, which has no form in JSON"),
        (pydantic.create_model("Wide", size=(float, ...))(size=float("inf")), r"\['size'\] is inf"),
    ],
)
def test_what_would_come_back_as_something_else_is_refused(value: object, why: str) -> None:
    """CDC-REFUSE: also deep inside a typed value, and the error says where."""
    with pytest.raises(NotEncodable, match=why):
        JsonCodec().encode(value)


def test_a_value_that_contains_itself_is_refused() -> None:
    """CDC-REFUSE: a dataclass may be a circle as a list may."""
    page = Page(1)
    page.after = page
    with pytest.raises(NotEncodable, match="contains itself"):
        JsonCodec().encode(page)


def test_a_newer_version_may_drop_and_add_fields() -> None:
    """RUN-PARSE: a workflow goes on after a deploy that changed the class."""
    assert parsed("w", "k", Page, {"number": 1, "width": 7}) == Page(1)


def test_a_missing_field_is_named() -> None:
    """RUN-PARSE: what is refused says what is missing, and where."""
    with pytest.raises(NotParsed, match=r"at \[1\]: TypeError.*number"):
        parsed("w", "k", list[Page], [{"number": 1}, {}])


# -------------------------------------------------------------------------------------- plain types


@pytest.mark.parametrize("kind", CLASSES)
@pytest.mark.parametrize("stored", STORED, ids=repr)
def test_a_plain_type_means_exactly_that_type(kind: type[object], stored: object) -> None:
    """RUN-PARSE: nothing is converted, and a bool is no int."""
    if type(stored) is kind:
        assert parsed("w", "k", kind, stored) is stored
    else:
        with pytest.raises(NotParsed, match="must be exactly"):
            parsed("w", "k", kind, stored)


def test_a_float_takes_a_whole_number() -> None:
    """RUN-PARSE: `sum([])` is 0, and an effect that says `-> float` may return it; a bool is no
    number.
    """
    assert parsed("w", "k", float, 3) == 3.0
    assert type(parsed("w", "k", float, 3)) is float
    for stored in (True, "1.0"):
        with pytest.raises(NotParsed):
            parsed("w", "k", float, stored)


def test_a_refusal_names_workflow_key_and_what_was_stored() -> None:
    """RUN-PARSE: the message names the place and the types, and the value is on the error."""
    with pytest.raises(NotParsed) as refused:
        parsed("shop/1", "total", int, "12", fresh=True)
    error = refused.value
    assert (error.workflow, error.key, error.stored, error.fresh) == (
        "shop/1",
        "total",
        "'12'",
        True,
    )
    why = "it is of type str, and must be exactly int"
    assert str(error) == (
        f"'total' of workflow 'shop/1' holds a value that is not what the workflow expects: {why}"
    )


def test_what_was_stored_is_shown_shortened() -> None:
    """RUN-PARSE: a value of megabytes is not kept on the error."""
    with pytest.raises(NotParsed) as refused:
        parsed("w", "k", int, "x" * 10**6)
    assert len(refused.value.stored) <= 200


READ: list[tuple[object, object, object]] = [
    (Optional[int], None, None),  # noqa: UP045 what older code says
    (int | None, 3, 3),
    (int | str, "a", "a"),
    (Page | None, {"number": 1}, Page(1)),
    (Literal["a", 1], 1, 1),
    (Literal[Colour.RED], "red", Colour.RED),
    (Annotated[int, "a note"], 3, 3),
    (UserId, "u", "u"),
    (object, [1], [1]),
    (list, [1], [1]),
    (Sequence[int], [1], [1]),
    (Mapping[str, int], {"a": 1}, {"a": 1}),
]


@pytest.mark.parametrize(("parse", "stored", "expected"), READ, ids=str)
def test_an_annotation_reads_what_it_says(
    parse: Parser[object], stored: object, expected: object
) -> None:
    """RUN-PARSE: whatever an effect may say that it returns."""
    check_parser(parse)
    assert parsed("w", "k", parse, stored) == expected


@dataclass
class Approved:
    by: str


@dataclass
class Rejected:
    by: str
    reason: str
    until: datetime | None = None


class Postponed(pydantic.BaseModel):
    by: str
    to: date


class Moved(msgspec.Struct):
    by: str
    to: date
    place: str


@dataclass
class Yes:
    by: str
    kind: Literal["yes"] = "yes"


@dataclass
class No:
    by: str
    kind: Literal["no"] = "no"


@pytest.mark.parametrize(
    "value",
    [
        Approved("a"),
        Rejected("a", "dear"),
        Postponed(by="a", to=date(2030, 1, 1)),
        Moved("a", date(2030, 1, 1), "b"),
        None,
        "text",
    ],
)
def test_a_union_gives_back_the_class_that_was_stored(value: object) -> None:
    """RUN-PARSE: though each class would leave out what it does not know of another one."""
    stored = JsonCodec().decode(JsonCodec().encode(value))
    assert parsed("w", "k", Approved | Rejected | Moved | Postponed | str | None, stored) == value  # type: ignore[arg-type] # pyright: ignore[reportArgumentType]


BY_ANOTHER_VERSION: list[tuple[object, object, object]] = [
    (dict[str, object] | Approved, {"by": "a"}, Approved("a")),
    (Approved | Rejected, {"by": "a", "reason": "dear"}, Rejected("a", "dear")),
    (Yes | No, {"by": "a", "kind": "no", "old": 1}, No("a")),
]


@pytest.mark.parametrize(("parse", "stored", "expected"), BY_ANOTHER_VERSION)
def test_a_union_knows_what_another_version_stored(
    parse: Parser[object], stored: object, expected: object
) -> None:
    """RUN-PARSE: a field that is new, or gone, does not make another class of it."""
    assert parsed("w", "k", parse, stored) == expected


@pytest.mark.parametrize(
    "parse", [Approved | UserName, str | datetime, Decimal | str, Colour | str, float | timedelta]
)
def test_a_union_of_what_looks_the_same_in_the_store_is_refused(parse: object) -> None:
    """RUN-PARSE: before the effect runs."""
    with pytest.raises(Misconfigured, match="look the same in the store"):
        check_parser(parse)


@dataclass
class Taxed:
    total: int

    def __post_init__(self) -> None:
        self.total *= 2


@pytest.mark.parametrize(
    ("parse", "given", "why"),
    [
        (Taxed, Taxed(5), r"Taxed would change it at \['total'\]"),
        (
            list[Approved],
            [Rejected("a", "dear")],
            r"list\[.*Approved\] would change it at \[0\]\['reason'\]",
        ),
    ],
)
def test_a_value_that_would_come_back_as_another_one_is_refused(
    parse: Parser[object], given: object, why: str
) -> None:
    """RUN-PARSE: but an older one may have been written by another version."""
    stored = JsonCodec().decode(JsonCodec().encode(given))
    with pytest.raises(NotParsed, match=why):
        parsed("w", "k", parse, stored, fresh=True)
    parsed("w", "k", parse, stored)


REFUSED: list[tuple[object, object, str]] = [
    (list[int], "12", "must be exactly list"),
    (list[int], [1, True], r"at \[1\]: it is of type bool, and must be exactly int"),
    (list[list[int]], [[1], [2, "3"]], r"at \[1\]\[1\]: it is of type str"),
    (dict[str, int], {"a": {"b": 1}}, r"at \['a'\]"),
    (int | None, "a", "must be exactly int"),
    (Literal["a", 1], True, "is none of 'a', 1"),
    (tuple[int, int], [1], "has 1 items, and must have 2"),
    (Colour, "blue", "is not a valid Colour"),
    (Doc, {"title": "x"}, "due"),
    (Approved | Rejected, {"by": "a", "reason": 5}, "reason"),  # and not `Approved`
]


@pytest.mark.parametrize(("parse", "stored", "why"), REFUSED, ids=str)
def test_a_refusal_says_where(parse: Parser[object], stored: object, why: str) -> None:
    """RUN-PARSE: the path to the part that does not fit is in the message."""
    with pytest.raises(NotParsed, match=why):
        parsed("w", "k", parse, stored)


@pytest.mark.parametrize(
    "parse",
    [
        bytearray,
        dict[bool, str],
        Reply,
        type,
        complex,
        set[complex],
        dict[float, str],
        "str",
        3,
        as_coroutine,
        Reader().read_later,
    ],
    ids=lambda given: getattr(given, "__name__", None) or repr(given).split(" at 0x")[0],
)
def test_what_cannot_read_a_stored_value_is_refused(parse: Parser[object]) -> None:
    """RUN-PARSE: before the effect runs, and with what to write."""
    with pytest.raises(Misconfigured, match=r"parser|cannot be saved: use"):
        check_parser(parse)


def test_a_secret_that_pydantic_would_mask_is_refused() -> None:
    """RUN-PARSE: before the effect runs. The workflow would go on with asterisks."""
    account = pydantic.create_model("Account", token=(pydantic.SecretStr | None, ...))
    with pytest.raises(Misconfigured, match=r"asterisks for Account\.token"):
        check_parser(pydantic.create_model("Customer", accounts=(list[account], ...)))  # type: ignore[valid-type] # pyright: ignore


# ------------------------------------------------------------------------------ what effects return


async def one_page(number: int) -> Page:
    return Page(number)


async def without(number: int):  # type: ignore[no-untyped-def]
    return number


async def hidden() -> Fraction:
    raise AssertionError


def resized(path: str) -> int:
    return len(path)


def later() -> Awaitable[str]:
    raise AssertionError


class Service:
    async def called(self) -> Doc:
        raise AssertionError

    async def __call__(self) -> Page:
        raise AssertionError


@pytest.mark.parametrize(
    ("effect", "expected"),
    [
        (one_page, Page),
        (functools.partial(one_page, 1), Page),
        (in_thread(resized), int),
        (Service().called, Doc),
        (Service(), Page),
        (later, str),
    ],
)
def test_an_effect_says_what_it_returns(effect: object, expected: object) -> None:
    """RUN-PARSE: its own annotation is the parser."""
    assert returned_by(effect) is expected


def test_an_effect_that_does_not_say_it_gets_the_words_to_write() -> None:
    """RUN-PARSE: the error shows the line that is missing."""
    with pytest.raises(
        Misconfigured,
        match=r"without does not say what it returns: write `async def without\(\.\.\.\) -> str:`",
    ):
        returned_by(without)
    with pytest.raises(
        Misconfigured, match="`hidden` returns Fraction, and Fraction cannot be saved"
    ):
        returned_by(hidden)


# ---------------------------------------------------------------------------------------- functions


def test_a_function_gives_what_it_makes_of_the_stored_value() -> None:
    """RUN-PARSE: any plain callable is a parser."""
    assert parsed("w", "k", as_reply, {"text": "hi"}).text == "hi"
    assert parsed("w", "k", Reader().read, 3) == 3
    assert parsed("w", "k", Reader(), 3) == "<3>"
    assert parsed("w", "k", functools.partial(parsed, "inner", "inner", int), 3) == 3
    assert parsed("w", "k", lambda value: [value], 3) == [3]
    assert parsed("w", "k", repr, [1, 2]) == "[1, 2]"


def test_an_exception_of_the_parser_becomes_the_refusal_and_its_cause() -> None:
    """RUN-PARSE: a parser's refusal names workflow, key and what was stored."""
    with pytest.raises(
        NotParsed, match=r"'quote' of workflow 'w' holds .*KeyError: 'text'"
    ) as refused:
        parsed("w", "quote", as_reply, {"txt": 1})
    assert isinstance(refused.value.__cause__, KeyError)
    assert not refused.value.fresh


def test_an_exception_that_cannot_be_shown_is_still_a_refusal() -> None:
    """RUN-PARSE: a broken message does not hide the refusal."""

    class Silent(Exception):
        def __str__(self) -> str:
            raise RuntimeError("no")

    def refuse(value: object) -> None:
        raise Silent

    with pytest.raises(NotParsed, match="Silent"):
        parsed("w", "k", refuse, 1)


@pytest.mark.parametrize(
    "error",
    [GiveUp("no such shop"), Misconfigured("write this"), NotParsed("w", "k2", "1", "inner")],
)
def test_an_error_of_the_library_passes_as_it_is(error: DurableError) -> None:
    """RUN-PARSE: what the parser says about the workflow is not wrapped."""

    def refuse(value: object) -> None:
        raise error

    with pytest.raises(DurableError) as raised:
        parsed("w", "k", refuse, [1])
    assert raised.value is error


def test_keyboard_interrupt_in_a_parser_propagates() -> None:
    """RUN-PARSE: only an `Exception` is a refusal."""

    def leave(value: object) -> None:
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        parsed("w", "k", leave, 1)


@pytest.mark.parametrize(
    "stored", ["2024-05-01T12:00:00", "2024-05-01", "12:00:00Z", "now", "", 1714521600, None]
)
def test_what_is_no_aware_moment_is_refused(stored: object) -> None:
    """`datetime` refuses naive text, other text and other types."""
    with pytest.raises(NotParsed):
        parsed("w", "k", datetime, stored)
    # as other languages write it
    assert moment("2024-05-01T12:00:00Z") == datetime(2024, 5, 1, 12, tzinfo=UTC)


def test_optional() -> None:
    """It takes `None` beside what its parser takes."""
    assert parsed("w", "k", optional(Page), None) is None
    assert parsed("w", "k", optional(Page), {"number": 1}) == Page(1)


async def types_follow_from_what_is_written(run: Run) -> None:
    """Checked by mypy and pyright, never run."""
    assert_type(await run.step("a", one_page, 1), Page)
    assert_type(await run.step("b", as_coroutine, 1, returns=Doc), Doc)
    assert_type(await run.step("c", in_thread(resized), "x"), int)
    assert_type(
        await run.step("a", one_page, 1, timeout=timedelta(seconds=1), failures=(OSError,)), Page
    )
    assert_type(await run.step("b", as_coroutine, 1, returns=Doc, at_most_once=True), Doc)
    assert_type(
        await run.each("a", one_page, [1, 2], at_once=2, within=timedelta(seconds=1)), list[Page]
    )
    assert_type(await run.input(Doc), Doc)
    assert_type(await run.awaiting("d", list[Page]), list[Page])
    assert_type(await run.awaiting("e", optional(UUID)), UUID | None)
    assert_type(await run.receive("f", Doc, after=None), tuple[Entry[Doc], ...])
