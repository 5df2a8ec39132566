"""Store URLs as people type and paste them."""

import os
from pathlib import Path

import pytest
from pydantic import PostgresDsn, RedisDsn
from sqlalchemy import URL

import durable_core
import durable_flow.runtime
from durable_core.backend.urls import normalize
from durable_core.errors import Misconfigured


@pytest.fixture(autouse=True)
def at_home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))


@pytest.mark.parametrize(
    ("typed", "clean"),
    [
        ("postgresql+psycopg://u:Pw@h/Db?x=1", "postgresql://u:Pw@h/Db?x=1"),
        ("PostgreSQL+AsyncPG://h/db\r\n", "postgresql://h/db"),
        (" 'postgres://h/db' ", "postgres://h/db"),
        ("REDIS+Cluster://h", "redis+cluster://h"),
        ("postgis://h/db", "postgresql://h/db"),
        ("valkeys+cluster://h", "rediss+cluster://h"),
        ("redis+unix:///run/redis.sock", "unix:///run/redis.sock"),
        ('"sqlite+aiosqlite:///Shop.db"', "sqlite:///Shop.db"),
        ("sqlite:///shop.db ", "sqlite:///shop.db"),
        ("shop.db", "sqlite:///shop.db"),
        ("/srv/a b#1%.db", "sqlite:////srv/a%20b%231%25.db"),
        (Path("shop"), "sqlite:///shop"),
        (" Drawer+psycopg://Desk ", "Drawer+psycopg://Desk"),
    ],
)
def test_spellings_of_one_url(typed, clean):
    assert normalize(typed) == clean
    assert normalize(clean) == clean


@pytest.mark.parametrize("typed", ["~/shop.db", "sqlite:///~/shop.db", Path("~/shop.db")])
def test_the_home_folder_is_expanded(typed, tmp_path):
    assert normalize(typed) == normalize(tmp_path / "shop.db")


@pytest.mark.parametrize(
    "typed",
    [
        "localhost:5432/db",
        "localhost/shop",
        "u:hunter2@host/shop.db",
        "host=db password=hunter2",
        "sqlite:shop.db",
        "DURABLE_URL=sqlite:///shop.db",
        "/run/redis.sock",
        "/",
        " ",
        None,
    ],
)
def test_ambiguous_text_is_refused_and_creates_no_file(typed):
    with pytest.raises(Misconfigured, match="postgresql://") as refused:
        durable_core.open(typed)
    assert "hunter2" not in str(refused.value)
    assert os.listdir() == []


def test_a_file_whose_name_ends_with_a_space_is_found_if_it_is_the_only_one():
    Path("shop.db ").touch()
    assert normalize("sqlite:///shop.db ") == "sqlite:///shop.db%20"
    Path("shop.db").touch()
    assert normalize("sqlite:///shop.db ") == "sqlite:///shop.db"


def test_a_scheme_that_a_third_party_has_registered_stays(tmp_path, monkeypatch):
    installed = tmp_path / "other-1.dist-info"
    installed.mkdir()
    (installed / "METADATA").write_text("Name: other\nVersion: 1\n")
    (installed / "entry_points.txt").write_text("[durable.stores]\npostgresql+asyncpg = o:open\n")
    monkeypatch.syspath_prepend(tmp_path)
    assert normalize("postgresql+asyncpg://h/db") == "postgresql+asyncpg://h/db"


async def test_a_trailing_space_opens_the_same_database():
    async with durable_core.open(Path("shop.db")) as store:
        await durable_flow.runtime.start(store, "order/1")
    async with durable_core.open("SQLITE:///shop.db ") as store:
        assert await durable_flow.runtime.status(store, "order/1")


@pytest.mark.parametrize(
    ("given", "text"),
    [
        (
            PostgresDsn("postgresql+asyncpg://ada:p%40ss@one:1,two/shop?ssl=require"),
            "postgresql://ada:p%40ss@one:1,two/shop?ssl=require",
        ),
        (RedisDsn("redis://:secret@cache"), "redis://:secret@cache:6379/0"),
        (
            URL.create(
                "postgresql+psycopg", "a b", "p@ /+", "::1", 5, "d?", {"options": "-c a=b+c"}
            ),
            "postgresql://a%20b:p%40%20%2F%2B@[::1]:5/d%3F?options=-c%20a%3Db%2Bc",
        ),
        (URL.create("postgresql", host="/run/pg", database="d"), "postgresql://%2Frun%2Fpg/d"),
        (URL.create("sqlite+aiosqlite", database="/a b/%20?.db"), "sqlite:////a%20b/%2520%3F.db"),
        (URL.create("sqlite", database="shop.db"), "sqlite:///shop.db"),
    ],
)
def test_a_url_of_pydantic_or_sqlalchemy_becomes_text_with_its_password(given, text):
    assert normalize(given) == text
