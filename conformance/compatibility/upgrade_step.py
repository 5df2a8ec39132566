"""The replacement of text with which a program of release 0.16 gets the full engine again."""

import re
import shutil
from pathlib import Path

from conformance.compatibility.releases import Checkout, whole_or_not_at_all

# It skips the logger's name, and the modules that stay in core. Five of those are attributes of
# the runtime too, so that `durable_core.errors.Fenced` can follow `import durable_core`.
_PATTERN = (
    r"\bdurable_core(?=[\s.,;)])"
    r"(?!\.(backend|frozen|simulation|history\.sealing|(codec|contract|errors|keys|parsing)[^.]))"
)
_RUNTIME = "durable_flow.runtime"
# The release's own tests patch this private constant. It is no part of the step.
_PATCHED_CONSTANT = "worker._loop._MOVED_CLOCK", "worker._loop.loop._MOVED_CLOCK"

COMMAND = f"perl -pi -e 's/{_PATTERN}/{_RUNTIME}/g' $(git ls-files '*.py')"


def example_store(tree: Path) -> Path:
    """Returns the folder of the manual's example store, which needs no step."""
    return next(tree.glob("docs/*/example_store/my_store.py")).parent


def upgrade(program: str) -> str:
    """Returns what `COMMAND` makes of a text."""
    return re.sub(_PATTERN, _RUNTIME, program)


def needs_step(released: Checkout) -> bool:
    """Returns whether a release has the full engine in core."""
    return not (released.tree / "packages/durable-flow/src/durable_flow/runtime").exists()


def upgraded(released: Checkout) -> Checkout:
    """Returns a copy of a release after the step, which also reaches the code in its pages."""
    if not needs_step(released):
        return released
    folder = released.tree.with_name("upgraded")
    copy = Checkout(folder / "tree", folder / "installed")
    if not copy.tree.exists():
        with whole_or_not_at_all(copy.tree) as draft:
            shutil.copytree(released.tree, draft, ignore=shutil.ignore_patterns("__pycache__"))
            _upgrade_files(draft)
    return copy


def _upgrade_files(tree: Path) -> None:
    store = example_store(tree)
    for file in (*tree.rglob("*.py"), *tree.rglob("*.md")):
        if not file.is_relative_to(store):
            upgraded_text = upgrade(file.read_text("utf-8"))
            file.write_text(upgraded_text.replace(*_PATCHED_CONSTANT), "utf-8")
