"""Builds the shop of `docs/guide`, as a reader does who saves each block under its file name."""

import importlib
import re
import sys
from collections.abc import Iterator
from contextlib import chdir, contextmanager
from pathlib import Path
from types import ModuleType

from examples.tests.pages import blocks_of

CHAPTERS = sorted((Path(__file__).parents[2] / "docs" / "guide").glob("*.md"))


def chapter(number: int) -> Path:
    (found,) = [page for page in CHAPTERS if int(page.name[:2]) == number]
    return found


def files_up_to(number: int) -> dict[str, str]:
    """Returns the code of each file after a chapter. A block without a name continues the last."""
    files: dict[str, str] = {}
    name = ""
    for page in CHAPTERS[: CHAPTERS.index(chapter(number)) + 1]:
        for block in blocks_of(page):
            if named := re.match(r"# (\w+\.py)\b", block):
                name = named[1]
            files[name] = f"{files[name]}\n\n{block}" if name in files else block
    return files


class Shop:
    """The reader's files, which are imported on first use: `shop.quotes.quote`."""

    def __getattr__(self, name: str) -> ModuleType:
        return importlib.import_module(name)


@contextmanager
def shop_after(number: int, folder: Path) -> Iterator[Shop]:
    """Saves the files of the chapters up to this one into a folder, and works there."""
    files = files_up_to(number)
    for name, code in files.items():
        (folder / name).write_text(code, "utf-8")
    modules = [name.removesuffix(".py") for name in files]
    hidden = {name: sys.modules.pop(name) for name in modules if name in sys.modules}
    sys.path.insert(0, str(folder))
    try:
        with chdir(folder):
            yield Shop()
    finally:
        sys.path.remove(str(folder))
        for name in modules:
            sys.modules.pop(name, None)
        sys.modules.update(hidden)
