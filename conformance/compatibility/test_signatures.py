"""No name that a supported release documents, or that its packages use, is gone or changed."""

import os
import subprocess
import sys

import pytest

from conformance.compatibility import interfaces
from conformance.compatibility.cases import each_supported
from conformance.compatibility.releases import ROOT
from conformance.compatibility.signatures import breaks, documented_names, pinned_names
from conformance.repository.public_names import Reference, Source

# It kept workers away that can no longer share a store with this code.
EXCLUSION = ["durable_flow.runtime.run.current.exclude_old_workers: is gone"]
# By the release that they concern. A break has an upgrade step.
ACCEPTED = {"0.17.0.dev0": sorted(EXCLUSION)}
# Commands and options, each with all that is below it. They were an alias, and had no effect.
REMOVED = {"0.17.0.dev0": ["durable revive", "durable retry --safe"]}


@pytest.mark.slow
@each_supported
def test_the_promised_names_keep_their_signatures(checkout, release):
    released = checkout(release)
    reference = Reference(released.tree)
    names = documented_names(reference) | pinned_names(released.tree)
    assert {"durable_flow.Run.step", "durable_core.contract.Checkpointer.record"} <= names
    assert list(breaks(names, reference.source, Source(ROOT))) == ACCEPTED.get(release.version, [])


@pytest.mark.slow
@each_supported
def test_no_command_flag_route_or_extra_is_gone(checkout, release):
    def listed(tree, environment):
        command = [sys.executable, "-m", interfaces.__name__, tree]
        printed = subprocess.check_output(command, cwd=ROOT, env=environment, text=True)
        return set(printed.splitlines())

    released = checkout(release)
    before = listed(released.tree, released.environment())
    assert {"durable list --json", "durable worker --processes", "console /overview"} <= before
    removed = tuple(f"{one} " for one in REMOVED.get(release.version, []))
    accepted = {one for one in before if f"{one} ".startswith(removed)}
    assert before - listed(ROOT, os.environ) == accepted


SHOP = '''
class _Base:
    def pay(self, amount, *, wait=0):
        """Pays."""

class Shop(_Base):
    """Sells."""
    def __init__(self, name): ...
    def undocumented(self): ...

class Closed(LookupError):
    """Is raised at night."""

def helper(): ...
'''


def tree_with(folder, code):
    files = {
        "packages/durable-core/src/durable_core/__init__.py": code,
        "packages/durable-split/src/durable_split/__init__.py": "from durable_core import helper",
        "docs/reference/shop.md": (
            "::: durable_core.Shop\n    options:\n      inherited_members: true\n\n"
            "::: durable_core.Closed\n"
        ),
    }
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True)
        (folder / name).write_text(text)
    return folder


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("def pay", "def _pay", "Shop.pay: is gone"),
        ("def helper", "def _helper", "helper: is gone"),
        ("wait=0", "timeout=0", "Shop.pay: parameter was removed (wait)"),
        ("wait=0", "wait=1", "Shop.pay: parameter default was changed (wait)"),
        ("self, name", "self, name, city", "Shop: parameter was added as required (city)"),
        ("LookupError", "Exception", "Closed: base class was removed"),
        ("wait=0", "wait=0, tip=0", None),
        ("def undocumented", "def _undocumented", None),
    ],
)
def test_what_counts_as_a_break(tmp_path, old, new, expected):
    before = tree_with(tmp_path / "before", SHOP)
    after = tree_with(tmp_path / "after", SHOP.replace(old, new))
    release = Reference(before)
    names = documented_names(release) | pinned_names(before)
    found = list(breaks(names, release.source, Source(after)))
    assert found == ([f"durable_core.{expected}"] if expected else [])
