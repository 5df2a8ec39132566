"""Each parser uses every character of what people type, or refuses it, or warns of it.

A case takes a right text and makes one slip in it. The slip must not go unnoticed: a parser that
returns the same value without a word has dropped a character.
"""

import inspect
import json
import random
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from itertools import islice

import pytest
from cronsim import CronSim
from psycopg.conninfo import conninfo_to_dict
from redis.asyncio import Redis
from redis.asyncio.cluster import RedisCluster

import durable_postgres
import durable_redis
import durable_sqlite
from durable_console._cli.options import store_options
from durable_console._service.reading.search import parse_tags
from durable_console._web.filters import read_tags, tag_text
from durable_core.backend.urls import normalize
from durable_core.errors import Misconfigured
from durable_flow.inputs import parse_answer, parse_duration, parse_time
from durable_flow.inputs._sizes import parse_size
from durable_flow.inputs._switches import SWITCHES
from durable_flow.schedule import _cron
from durable_flow.worker._arguments import parse_option
from durable_flow.worker._queue_flags import choose_queues
from durable_postgres._url_checks import check_is_readable
from durable_postgres._urls import for_libpq
from durable_redis._open import client_of
from durable_redis._primaries import connection_like
from durable_redis._sentinels import service_of
from durable_sqlite._open import path_of

NOW = datetime(2027, 1, 1, 12, tzinfo=UTC)
STRAY = "qQ7$!~é"  # no grammar has these as separators
SLIPS = 150  # for each parser


def read_cron(text: str) -> object:
    list(islice(_cron.times_after(text, "UTC", NOW), 1))
    expression = _cron.normalize(text)
    if misread := _cron.find_misread_step(expression):
        raise ValueError(misread)
    read = CronSim(expression, NOW)
    return read.seconds, read.minutes, read.hours, read.days, read.months, read.weekdays


def read_postgres(text: str) -> object:
    url = for_libpq(normalize(text))
    check_is_readable(url)
    return conninfo_to_dict(url)


def read_redis(text: str) -> object:
    """Returns what the client would connect to, and with which settings. It does not connect."""
    client, _ = client_of(text)
    if isinstance(client, RedisCluster):
        settings = client.connection_kwargs
        return list(client.nodes_manager.startup_nodes), settings["username"], settings["password"]
    if service := service_of(client):
        return service.name, [settings_of(one) for one in (client, *service.manager.sentinels)]
    return settings_of(client)


def settings_of(client: Redis) -> list[object]:
    names = "host", "port", "path", "db", "username", "password", "socket_timeout", "client_name"
    return [getattr(connection_like(client), name, None) for name in names]


@dataclass(frozen=True)
class Parser:
    read: Callable[[str], object]
    texts: tuple[str, ...]
    has_numbers: bool = True  # each digit of which counts


OPTIONS = ("lease=1h30m", "schema=flows", "create=off", "connections=12", "retention=14 days")
PARSERS = {
    "duration": Parser(parse_duration, ("1h30m", "2 days, 4.5 hours", "1:30:15", "P1Y6MT2H")),
    "time": Parser(
        lambda text: parse_time(text, NOW, zone=UTC),
        (
            "2027-02-01 14:30:15.123456+02:00",
            "20270201T1430Z",
            "2027-02-01",
            "tomorrow at 2:30pm Europe/Berlin",
            "17 Dec 2026 noon",
            "90 minutes ago",
        ),
    ),
    "size": Parser(parse_size, ("500MB", "1.5 GiB", f"{' ' * 90}512Mi", f"1{' ' * 77}MB")),
    "cron": Parser(read_cron, ("*/15 9-17 * * mon-fri", "0 0 L jan,feb *", "@daily"), False),
    "answer": Parser(parse_answer, ('{"a": [1, 2.5]}', "{'a': True, 'b': -3,}", "None", "12")),
    "tag": Parser(lambda text: parse_tags([text]), ("customer=42", "note=a=b c")),
    "tags": Parser(read_tags, ("a=1, b='2 3'", "a=1 b", '"a=1," b=2')),
    "queues": Parser(lambda text: choose_queues(None, text), ("mail, reports,q2",)),
    "option of the worker": Parser(parse_option, OPTIONS),
    "option of the CLI": Parser(lambda text: store_options(None, [text]), OPTIONS),
    "sqlite": Parser(lambda text: path_of(normalize(text)), ("sqlite:///data/shop1.db",)),
    "postgres": Parser(
        read_postgres,
        ("postgresql://ada:pw@one:5432, two:5433/shop?ssl=require&connect_timeout=5",),
    ),
    "redis": Parser(
        read_redis,
        (
            "redis://ada:pw@cache:6379/3?socket_timeout=2&client_name=shop",
            "redis://cache/0",
            "unix://:pw@/run/redis.sock?db=2",
            "redis+cluster://:pw@one:7000, two:7001",
            "redis+sentinel://:pw@one:2637, two/primary/1?sentinel_password=x",
        ),
    ),
}


def slips(parser: Parser) -> Iterator[tuple[str, str]]:
    """Yields a text, and the same with a stray character or another digit."""
    dice = random.Random(14)
    for _ in range(SLIPS):
        text = dice.choice(parser.texts)
        at = dice.randrange(len(text) + 1)
        if parser.has_numbers and text[at : at + 1].isdigit() and dice.random() < 0.5:
            yield text, f"{text[:at]}{(int(text[at]) + 1) % 10}{text[at + 1 :]}"
        elif not text[:at].endswith(".123456"):  # a time has no smaller fraction
            yield text, text[:at] + dice.choice(STRAY) + text[at:]


@pytest.mark.parametrize("name", PARSERS)
def test_no_slip_goes_unnoticed(name: str, caplog: pytest.LogCaptureFixture) -> None:
    parser = PARSERS[name]
    meant = {text: parser.read(text) for text in parser.texts}
    assert meant == {text: parser.read(text) for text in parser.texts}
    assert not caplog.records
    unnoticed: list[str] = []
    for text, slip in slips(parser):
        caplog.clear()
        with suppress(ValueError, Misconfigured):
            if parser.read(slip) == meant[text] and not caplog.records:
                unnoticed.append(slip)
    assert unnoticed == []


@pytest.mark.parametrize("name", PARSERS)
def test_any_text_is_read_or_refused(name: str) -> None:
    """No other exception, also for deep nesting and for runs that would take quadratic time."""
    parser = PARSERS[name]
    dice = random.Random(14)
    texts = [parser.texts[0][:8] + one * 20_000 + "x" for one in "9[ -"] + ["[" * 5_000]
    for _ in range(SLIPS):
        letters = list(dice.choice(parser.texts))
        for _ in range(3):
            letters[dice.randrange(len(letters))] = dice.choice(" ,.:/@#?&=%-+*'\"\\[]\n\0²٣")
        texts.append("".join(letters))
    crashes: list[tuple[str, Exception]] = []
    for text in texts:
        try:
            parser.read(text)
        except ValueError, Misconfigured:
            continue
        except Exception as error:
            crashes.append((text[:80], error))
    assert crashes == []


@pytest.mark.parametrize(
    ("name", "length"),
    [("duration", 201), ("time", 201), ("size", 201), ("cron", 2_001), ("tags", 200_000)],
)
def test_a_long_text_is_refused_unread(name: str, length: int) -> None:
    with pytest.raises(ValueError, match=r"too long.*the limit is"):
        PARSERS[name].read("9" * length)


def test_a_duration_is_the_sum_of_its_parts() -> None:
    dice = random.Random(14)
    units = {"weeks": "w", "days": "d", "hours": "h", "minutes": "min", "seconds": "s"}
    for _ in range(SLIPS):
        parts = {unit: dice.randrange(1_000) / 4 for unit in units if dice.random() < 0.6}
        typed = [
            f"{number:g}{dice.choice([units[one], f' {one}'])}" for one, number in parts.items()
        ]
        text = dice.choice(["", " ", ", ", " and "]).join(typed) or "0"
        assert parse_duration(text) == timedelta(**parts), text


def test_tags_and_answers_are_read_as_they_are_shown() -> None:
    dice = random.Random(14)
    for _ in range(SLIPS):
        tags = {name: "x" + "".join(dice.choices(",='\"\\é#", k=2)) for name in "ab"}
        assert read_tags(" ".join(tag_text(*tag) for tag in tags.items())) == tags
        assert parse_answer(json.dumps(tags)) == parse_answer(repr(tags)) == tags


def test_both_commands_read_each_boolean_option_of_the_stores() -> None:
    names = {
        name
        for opener in (durable_sqlite.open, durable_postgres.open, durable_redis.open)
        for name, parameter in inspect.signature(opener).parameters.items()
        if isinstance(parameter.default, bool)
    }
    assert names == set(SWITCHES)
    words = dict.fromkeys(["False", "no", "OFF", "n", "0", '"false"'], False)
    words |= dict.fromkeys(["True", "Yes", "on", "1"], True)
    for name in names:
        for word, meant in words.items():
            assert parse_option(f"{name}={word}") == (name, meant)
            assert store_options(None, [f"{name}={word}"]) == {name: meant}
