"""Each protocol has one level in `contract.LEVELS`, which the source and the manual follow."""

import re
from pathlib import Path

import pytest

from durable_core import contract

ROOT = Path(__file__).parents[2]
FOLDERS = {1: "required", 2: "features", 3: "speed"}
EACH_LEVEL = pytest.mark.parametrize("level", contract.LEVELS)


def names_at(level):
    return sorted(protocol.__name__ for protocol in contract.LEVELS[level])


def test_every_protocol_has_exactly_one_level():
    protocols = [
        name for name, one in vars(contract).items() if getattr(one, "_is_protocol", False)
    ]
    assert sorted(name for level in FOLDERS for name in names_at(level)) == sorted(protocols)


@EACH_LEVEL
def test_a_protocol_is_defined_in_the_folder_of_its_level(level):
    files = Path(contract.__file__).with_name(f"_{FOLDERS[level]}").glob("*.py")
    source = "".join(file.read_text("utf-8") for file in files)
    assert sorted(re.findall(r"(?m)^class (\w+)", source)) == names_at(level)


@EACH_LEVEL
def test_the_reference_shows_a_protocol_on_the_page_of_its_level(level):
    page = (ROOT / f"docs/implementers/contract-{FOLDERS[level]}.md").read_text("utf-8")
    assert sorted(re.findall(r"(?m)^::: durable_core\.contract\.(\w+)", page)) == names_at(level)


@EACH_LEVEL
def test_the_guide_names_a_protocol_under_its_level(level):
    guide = (ROOT / "docs/implementers/writing-a-store.md").read_text("utf-8")
    section = guide.partition(f"\n## Level {level}:")[2].partition("\n## ")[0]
    assert [name for name in names_at(level) if f"`{name}`" not in section] == []
