"""The first release's parsers, and the places where it took them."""

import functools
import warnings
from collections.abc import Callable

import pytest

import durable_core
from durable_conformance.passes import Completed
from durable_conformance.testing import MemoryDurable, one_pass
from durable_core import NotParsed, Run, in_thread
from durable_core.errors import Misconfigured

with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
    from durable_core import dict_of, list_of, nothing


async def greet(name: str) -> str:
    return f"hello {name}"


async def unannotated(*names):
    return list(names)


async def constant() -> str:
    return "hello"


def blocking(name):
    return f"hello {name}"


class Greeter:
    async def greet(self, name: str) -> str:
        return f"hello {name}"

    __call__ = greet


async def stepped(*arguments, **options):
    """Returns the result of a step, which is the same when it is replayed."""

    async def body(run: Run):
        return await run.step("step", *arguments, **options)

    store = MemoryDurable()
    first = await one_pass(store, "w", body)
    assert await one_pass(store, "w", body) == first
    return first.value


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ((greet, str, "Ada"), "hello Ada"),
        ((greet, str.upper, "Ada"), "HELLO ADA"),
        ((constant, len), 5),
        ((unannotated, list, "Ada"), ["Ada"]),
        ((in_thread(blocking), str, "Ada"), "hello Ada"),
        ((functools.partial(greet, "Ada"), str), "hello Ada"),
        ((functools.partial(in_thread(blocking), name="Ada"), str), "hello Ada"),
        ((Greeter().greet, str, "Ada"), "hello Ada"),
        ((Greeter(), str, "Ada"), "hello Ada"),
    ],
)
async def test_a_third_argument_that_only_fits_as_a_parser_is_one(arguments, expected):
    with pytest.warns(DeprecationWarning, match="third argument of run.step .* returns=") as caught:
        assert await stepped(*arguments) == expected
    assert {one.filename for one in caught} == {__file__}


async def apply(function: Callable[[object], str], value: object = 1) -> str:
    return f"applied {function(value)}"


async def second(first: str, second: str = "") -> str:
    return second


def consumes_a_function(function):
    @functools.wraps(function)
    async def wrapper(convert, *arguments):
        return convert(await function(*arguments))

    return wrapper


async def test_a_call_that_is_valid_keeps_its_meaning(caplog):
    assert await stepped(apply, repr, "a") == "applied 'a'"
    assert await stepped(consumes_a_function(greet), str.upper, "Ada") == "HELLO ADA"
    assert await stepped(apply, str) == "applied 1"
    assert await stepped(apply, str, 2) == "applied 2"
    assert caplog.messages == []
    # it fits both forms, and nothing says that `first` is a callable
    assert await stepped(second, str, "Ada") == "Ada"
    [said] = caplog.messages
    assert "passes <class 'str'> to second as an argument" in said


async def test_a_call_that_fits_neither_form_gets_the_current_error():
    async def takes_one(function):
        return 1

    with pytest.raises(Misconfigured, match="does not say what it returns"):
        await stepped(takes_one, str)


async def test_a_parser_of_the_first_release_is_never_an_argument():
    async def log(*lines: object) -> None:
        assert lines == ("a",)

    with pytest.warns(DeprecationWarning, match="third argument"):
        assert await stepped(log, nothing, "a") is None


@pytest.mark.parametrize(
    ("parser", "good", "bad", "said"),
    [
        (nothing, None, 0, "is not None"),
        (list_of(int), [1], [1, True], r"at \[1\]: it is of type bool"),
        (list_of(int), [], {}, "must be exactly list"),
        (
            dict_of(list_of(str)),
            {"a": ["b"]},
            {"a": [1]},
            r"at \['a'\]: at \[0\]: it is of type int",
        ),
    ],
)
async def test_the_parsers_take_and_refuse(parser, good, bad, said):
    async def same(value):
        return value

    assert await stepped(same, good, returns=parser) == good
    with pytest.raises(NotParsed, match=f"'step' of workflow 'w' .*{said}"):
        await stepped(same, bad, returns=parser)


async def test_parse_is_accepted_for_returns():
    store = MemoryDurable()
    await durable_core.start(store, "w", 1)
    await store.arrive("w", "answer", 2)
    await store.deliver("w", 3)

    async def body(run: Run):
        received = await run.receive("received", parse=int, after=None)
        pending = await run.pending("pending", parse=int, after=None)
        given = [
            await run.input(parse=int),
            await run.awaiting("answer", parse=int),
            received[0].value,
            pending[0].value,
        ]
        with pytest.raises(TypeError, match="only one of them"):
            await run.awaiting("both", parse=int, returns=int)
        return [*given, await run.transact("effect", lambda _: 4, parse=int)]

    with pytest.warns(DeprecationWarning, match="parse= is deprecated: use returns="):
        assert await one_pass(store, "w", body) == Completed([1, 2, 3, 3, 4])


async def test_a_function_without_a_signature_takes_a_parser_too():
    with pytest.warns(DeprecationWarning, match="third argument"):
        assert await stepped(max, int, 1, 2) == 2
