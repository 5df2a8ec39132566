"""Sets, bytes, paths and keys. The tests of durable-flow try them at each entry point."""

from dataclasses import dataclass
from typing import Annotated

import pytest

from durable_conformance.testing import MemoryDurable
from durable_core.codec import JsonCodec, as_sent
from durable_core.errors import NotEncodable, NotParsed
from durable_core.parsing import as_declared, parsed


def test_a_set_is_stored_sorted():
    """RUN-VALUE-DECLARED: and not in the order of its hashes."""
    assert JsonCodec().encode(as_declared(set[int], {1024, 9, 10, -1})) == "[-1,9,10,1024]"


def test_a_part_whose_type_is_not_declared_is_refused():
    """RUN-VALUE-DECLARED: also where another such type is."""
    with pytest.raises(NotEncodable, match=r"\[0\] is of type bytes.*declare that type"):
        JsonCodec().encode(as_declared(list[set[int]], [b"a"]))


def test_the_error_has_a_remedy_for_where_no_annotation_applies():
    with pytest.raises(NotEncodable, match="started by its id, use text, a list"):
        JsonCodec().encode({1})


def test_keys_that_a_sender_has_converted_are_not_read_as_text():
    """RUN-VALUE-DECLARED: each lookup would miss."""
    stored = JsonCodec().decode(JsonCodec().encode(as_sent(MemoryDurable(), {1: "a"})))
    assert parsed("w", "k", dict[int, str], stored) == {1: "a"}
    with pytest.raises(NotParsed, match="int or UUID keys"):
        parsed("w", "k", dict, stored)


@dataclass
class Point:
    x: int


@pytest.mark.parametrize("declared", [set[int] | Point, set[int]])
def test_a_dataclass_in_place_of_a_set_is_stored_as_usual(declared):
    assert JsonCodec().encode(as_declared(declared, Point(1))) == '{"x":1}'


def test_a_set_of_items_that_json_lacks_is_sorted_for_another_codec():
    assert as_declared(set[object], {2j, 1j}) == [1j, 2j]


def test_a_sender_converts_what_a_custom_codec_refuses():
    class Wrapping(JsonCodec):
        pass

    assert as_sent(MemoryDurable(codec=Wrapping()), {2, 1}) == [1, 2]


def test_a_union_may_list_one_class_twice():
    """Pydantic AI does, with different tags."""
    declared = Annotated[Point, "one"] | Annotated[Point, "other"] | int
    assert parsed("w", "k", declared, {"x": 1}) == Point(1)
