"""One table of cases for `start_next`: in a store, in a test's transaction and in eager mode."""

import pytest

from durable_core.errors import Misconfigured
from durable_flow import eager
from durable_flow.django import client, job
from durable_flow.workflows import Started


@job
def build(version: int) -> None: ...


def start_next(key="shop", version=1, **options):
    return lambda: client.start_next(build, key, {"version": version}, **options)


def current(key="shop"):
    return lambda: client.current(build, key)


def enqueue(key):
    return lambda: build.options(key=key).delay(1).key


def new(key):
    return Started(key, is_new=True)


def found(key):
    return Started(key, is_new=False)


FIRST = (start_next(), new("shop#1"))
STILL_FIRST = (start_next(), found("shop#1"))

# Each call, with what it returns or raises. No run begins before the last call.
CASES = {
    "no run": [(current(), "shop")],
    "an open run": [FIRST, STILL_FIRST, (current(), "shop#1")],
    "another key": [FIRST, (start_next(7), new("7#1")), (current(7), "7#1")],
    "replace": [FIRST, (start_next(replace=True), new("shop#2")), (current(), "shop#2")],
    "replace nothing": [(start_next(replace=True), new("shop#1"))],
    "a plain start": [
        (enqueue("shop"), "shop"),
        (start_next(), found("shop")),
        (start_next(replace=True), new("shop#1")),
    ],
    "a plain start of the next number": [
        FIRST,
        (enqueue("shop#2"), "shop#2"),
        (start_next(), found("shop#2")),
    ],
    "a key with a number": [(start_next("shop#1"), ValueError), (current("shop#1"), ValueError)],
    "a wrong input": [
        (start_next(version="one"), Misconfigured),
        FIRST,
        (start_next(version="one"), Misconfigured),
        (start_next(version="one", replace=True), Misconfigured),
        STILL_FIRST,
    ],
    "a wrong option": [
        (start_next(colour="red"), TypeError),
        FIRST,
        (start_next(colour="red"), TypeError),
        (start_next(colour="red", replace=True), TypeError),
        STILL_FIRST,
    ],
}

pytestmark = pytest.mark.parametrize("case", CASES)


def outcome_of(call):
    try:
        return call()
    except (Misconfigured, TypeError, ValueError) as error:
        return type(error)


@job
def check(case: str) -> bool:
    assert [outcome_of(call) for call, _ in CASES[case]] == [end for _, end in CASES[case]]
    return True


@pytest.mark.django_db(transaction=True)
def test_in_a_store(case):
    check(case)


@pytest.mark.django_db
def test_in_a_tests_transaction(case):
    check(case)


@pytest.mark.django_db
def test_in_eager_mode(case):
    with eager():  # in which the jobs that a job starts wait for its end
        assert check.delay(case).result().value
