"""No name that a supported release documents, or that its packages use, is gone or changed."""

import os
import subprocess
import sys

import pytest

from conformance.compatibility import interfaces
from conformance.compatibility.cases import each_supported
from conformance.compatibility.releases import ROOT
from conformance.compatibility.signatures import (
    LIBRARIES,
    STORES,
    breaks,
    documented_names,
    pinned_names,
)
from conformance.compatibility.upgrade_step import needs_step, upgrade
from conformance.repository.public_names import Reference, Source

# The default was `False`. A call without the option is now held if it abandons its child.
CANCELLABLE = [
    f"{module}.Run.{method}: parameter default was changed (cancellable)"
    for module in ("durable_core", "durable_core.run", "durable_flow")
    for method in ("child", "children")
]
# It is still 20, and has a type of its own so that `give_up_after` can tell that it was left out.
ATTEMPTS = [
    f"{module}.Retry: parameter default was changed (attempts)"
    for module in ("durable_core", "durable_core.worker", "durable_flow")
]
# The module only imported this package, which is still `durable_conformance.servers`.
STRAY_IMPORT = ["durable_conformance.proxy.servers: is gone"]
# By the release that they concern. A break has an upgrade step in the changelog.
ACCEPTED = {"0.16.0.dev0": sorted(CANCELLABLE + ATTEMPTS + STRAY_IMPORT)}
# Only flow's own worker has read this entry point.
UNDOCUMENTED_AND_GONE = {"durable-flow durable.bodies schedule"}


@pytest.mark.slow
@each_supported
def test_the_promised_names_keep_their_signatures(checkout, release):
    released = checkout(release)
    reference = Reference(released.tree)
    if needs_step(released):
        names = documented_names(reference, upgrade) | pinned_names(released.tree, STORES)
    else:
        names = documented_names(reference) | pinned_names(released.tree, STORES + LIBRARIES)
    unmoved = {name.released for name in names if name.current == name.released}
    assert {"durable_flow.Run.step", "durable_core.contract.Checkpointer.record"} <= unmoved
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
    assert before - listed(ROOT, os.environ) <= UNDOCUMENTED_AND_GONE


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
    names = documented_names(release) | pinned_names(before, STORES)
    found = list(breaks(names, release.source, Source(after)))
    assert found == ([f"durable_core.{expected}"] if expected else [])
