"""Runs mypy and pyright over the Python blocks of the manual, as a reader's editor would.

`python -m conformance.repository.guide_types [PAGE ...]` prints each error at its page's own line.
Both checkers have their default settings, and mypy also reads functions without annotations.

- A block that begins with a file's name, such as `# shop/tasks.py`, belongs to that file, which the
  page's other blocks can import. Any other block continues the one before it.
- The chapters of `docs/guide` count as one page, since they use the files of earlier chapters.
- A block may define a name again, such as `main`. From there on, the new definition counts.
- A function whose body is `...` stands for the reader's own code, and need not return anything.
- So do the variables and modules that `<!-- given: NAME ... -->` lists above a fragment. The rest
  of that block is checked. No block is left out, not even one that the tests skip.
"""

import ast
import json
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from textwrap import dedent

ROOT = Path(__file__).parents[2]
_PATTERNS = ("README.md", "docs/**/*.md", "docs/llms.txt", "packages/*/README.md")

_CHAPTERS = ROOT / "docs/guide"
_DOWNLOADS = ROOT / "docs/implementers/example_store"  # modules that the pages link to, and import

_BLOCK = re.compile(
    r"(?P<comments>(?:<!--[^\n]*-->\s*)*)^ *```python\n(?P<code>.*?)^ *```",
    re.DOTALL | re.MULTILINE,
)
_GIVEN = re.compile(r"<!-- given:(.*?)-->")
_FILE_NAME = re.compile(r"# ([\w/]+)\.py\b")
_UNKNOWN_MODULE = "from typing import Any\ndef __getattr__(name: str) -> Any: ...\n"


@dataclass(frozen=True, order=True)
class Error:
    """What a checker has found in a page."""

    page: Path
    line: int
    checker: str
    message: str

    def __str__(self) -> str:
        page = self.page.relative_to(ROOT) if self.page.is_relative_to(ROOT) else self.page
        return f"{page}:{self.line}: {self.checker}: {self.message}"


def all_pages() -> list[Path]:
    """Returns the pages whose code is checked."""
    return sorted(page for pattern in _PATTERNS for page in ROOT.glob(pattern))


def check(pages: Sequence[Path], cache: Path) -> list[Error]:
    """Returns the errors of both checkers. Mypy keeps what it knows of the libraries in `cache`."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name).resolve()
        for download in _DOWNLOADS.glob("*.py"):
            shutil.copy(download, folder)
        by_package = {f"page_{number}": book for number, book in enumerate(_books(pages))}
        for package, book in by_package.items():
            _write_package(folder / package, "".join(page.read_text("utf-8") for page in book))
        packages = [package for package in by_package if (folder / package).exists()]
        reports = {"mypy": _mypy(folder, packages, cache), "pyright": _pyright(folder, packages)}
        errors: list[Error] = []
        for checker, report in reports.items():
            for file, line, message in report:
                package = (folder / file).relative_to(folder).parts[0]
                errors.append(Error(*_place(by_package[package], line), checker, message))
    return sorted(error for error in errors if error.page in pages)


def _books(pages: Sequence[Path]) -> list[list[Path]]:
    """Groups the pages that are read as one. A chapter brings all chapters before it."""
    books = [[page] for page in pages if page.parent != _CHAPTERS]
    if chapters := [page for page in pages if page.parent == _CHAPTERS]:
        books.append([page for page in sorted(_CHAPTERS.glob("*.md")) if page <= max(chapters)])
    return books


def _place(book: list[Path], line: int) -> tuple[Path, int]:
    """Returns the page that has a line of the book, and the line's number in that page."""
    for page in book[:-1]:
        length = page.read_text("utf-8").count("\n")
        if line <= length:
            return page, line
        line -= length
    return book[-1], line


@dataclass
class _Module:
    """Some blocks of a page. Each line has the number that it has in the page.

    Attributes:
        name: The name by which the page would import it.
        preamble: The statements for line 1, where no block can be.
        origins: For each name at the top level, the module that it is imported from, or its line.
    """

    name: str
    preamble: list[str] = field(default_factory=list[str])
    origins: dict[str, str] = field(default_factory=dict[str, str])
    code: str = ""

    def continued(self, line: int, replaced: set[str]) -> _Module:
        """Returns a module that has the names of this one, except those that a block replaces."""
        kept = {name: origin for name, origin in self.origins.items() if name not in replaced}
        imports = [f"from {self.name} import {name}" for name in kept]
        return _Module(f"{self.name}_from_{line}", imports, kept)


def _origins(code: str, line: int) -> dict[str, str]:
    """Returns where each name that a block defines at its top level comes from."""
    origins: dict[str, str] = {}
    for statement in ast.parse(code).body:
        match statement:
            case ast.Import(names=aliases):
                origins |= {one.asname or one.name.partition(".")[0]: "import" for one in aliases}
            case ast.ImportFrom(module=module, names=aliases):
                origins |= {one.asname or one.name: f"{module}.{one.name}" for one in aliases}
            case (
                ast.FunctionDef(name=name)
                | ast.AsyncFunctionDef(name=name)
                | ast.ClassDef(name=name)
            ):
                origins[name] = f"line {line}"
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
                origins[name] = f"line {line}"
            case _:
                pass
    return origins


def _modules_of(text: str) -> list[_Module]:
    """Divides the blocks of a page among modules."""
    modules: list[_Module] = []
    latest: dict[str, _Module] = {}  # by file
    file = "page"
    for block in _BLOCK.finditer(text):
        code = dedent(block["code"])
        lines_before = text.count("\n", 0, block.start("code"))
        if named := _FILE_NAME.match(code):
            file = named[1].replace("/", ".")
        module = latest.get(file) or _Module(file)

        origins = _origins("\n" * lines_before + code, lines_before)
        replaced = {name for name, new in origins.items() if module.origins.get(name, new) != new}
        if replaced:
            module = module.continued(lines_before, replaced)
        if module is not latest.get(file):
            latest[file] = module
            modules.append(module)
        module.origins |= origins
        module.code += "\n" * (lines_before - module.code.count("\n")) + code

        for name in " ".join(_GIVEN.findall(block["comments"])).split():
            if re.search(rf"^(from|import) {name}\b", code, re.MULTILINE):
                modules.append(_Module(name, code=_UNKNOWN_MODULE))
            else:
                module.preamble.append(f"import typing as _typing; {name}: _typing.Any = ...")
    return modules


def _write_package(package: Path, text: str) -> None:
    """Writes a page's modules into a package, since several pages have a `shop.py`."""
    modules = _modules_of(text)
    own = "|".join({module.name.partition(".")[0] for module in modules})
    for module in modules:
        source = "; ".join(module.preamble) + module.code
        source = re.sub(rf"\bfrom ({own})\b(?=\S* import )", rf"from {package.name}.\1", source)
        source = re.sub(rf"(?m)^import ({own})$", rf"from {package.name} import \1", source)
        file = package / f"{module.name.replace('.', '/')}.py"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(source, "utf-8")


def _mypy(folder: Path, packages: list[str], cache: Path) -> Iterator[tuple[str, int, str]]:
    output = _run(
        folder,
        "mypy",
        *packages,
        "--config-file=",
        "--follow-imports=silent",
        f"--cache-dir={cache}",
        "--explicit-package-bases",
        "--check-untyped-defs",
        "--disable-error-code=empty-body",
        "--output=json",
    )
    for line in filter(None, output.splitlines()):
        found = json.loads(line)
        if found["severity"] == "error":
            yield found["file"], found["line"], f"{found['message']} [{found['code']}]"


def _pyright(folder: Path, packages: list[str]) -> Iterator[tuple[str, int, str]]:
    output = _run(folder, "pyright", "--outputjson", "--pythonpath", sys.executable, *packages)
    for found in json.loads(output)["generalDiagnostics"]:
        yield found["file"], found["range"]["start"]["line"] + 1, found["message"]


def _run(folder: Path, checker: str, *arguments: str) -> str:
    """Returns a checker's report, or raises if it could not check everything."""
    command = [sys.executable, "-m", checker, *arguments]
    ended = subprocess.run(command, cwd=folder, capture_output=True, encoding="utf-8", timeout=1800)
    if ended.returncode not in (0, 1) or (ended.returncode == 1 and not ended.stdout):
        raise RuntimeError(f"{checker} has failed:\n{ended.stdout}{ended.stderr}")
    return ended.stdout


def main(arguments: Sequence[str]) -> int:
    pages = [Path(argument).resolve() for argument in arguments] or all_pages()
    errors = check(pages, ROOT / ".mypy_cache" / "guides")
    for error in errors:
        print(error)
    print(f"{len(errors)} errors in {len(pages)} pages")
    return 1 if errors else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
