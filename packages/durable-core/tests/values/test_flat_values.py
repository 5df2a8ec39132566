"""The short way for small values gives what the general one does."""

import enum
import math

import pytest

from durable_core.backend.sizes import SizeLimits
from durable_core.codec import Coding
from durable_core.errors import NotEncodable, TooLarge


class Colour(enum.IntEnum):
    RED = 1


class Text(str):
    __slots__ = ()


SCALARS = [None, True, 0, -0.0, 1.5, 10**30, 1e300, "", 'a "b"\n\0', "é", "x" * 1_001, Colour.RED]
SCALARS += [Text("a")]


@pytest.mark.parametrize("value", [*SCALARS, {}, *({"k": one} for one in SCALARS), {"é": 1}])
def test_a_value_is_encoded_as_it_is_inside_a_tuple(value):
    coding = Coding(None, str)
    text, stored = coding.encode(None, None, value)
    assert repr((f"[{text}]", [stored])) == repr(coding.encode(None, None, (value,)))


@pytest.mark.parametrize("bad", [math.nan, -math.inf, "\ud800", b"a", 10**4_300], ids=type)
def test_what_json_lacks_is_refused(bad):
    for value in bad, {"k": bad}, {bad: 1}:
        with pytest.raises(NotEncodable):
            Coding(None, str).encode("w", "k", value)


def test_the_stored_dict_is_a_copy():
    value = {"k": 1}
    _, stored = Coding(None, str).encode("w", "k", value)
    value["k"] = 2
    assert stored == {"k": 1}


def test_both_limits_apply():
    limited, small = Coding(None, str), Coding(None, str)
    limited.limits = SizeLimits(value=5)
    small.capacity = 5
    for coding in limited, small:
        assert coding.encode("w", "k", "abc") == ('"abc"', "abc")
        with pytest.raises(TooLarge):
            coding.encode("w", "k", "abcd")
