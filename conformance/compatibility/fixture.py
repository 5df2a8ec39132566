"""The fixtures: what a release wrote in each layout.

`python -m conformance.compatibility.fixture COMMIT` makes them.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import re
import signal
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from conformance.compatibility import dumps
from conformance.compatibility.layouts import LAYOUTS, Layout
from conformance.compatibility.releases import RELEASES, ROOT, NoHistory, Release

_CHECKSUMS = "SHA256SUMS"


@dataclass(frozen=True)
class Fixture:
    """The files of one release and one layout."""

    release: Release
    layout: Layout

    @property
    def data(self) -> Path:
        """The contents of the store."""
        suffix = "jsonl" if self.layout.store == "redis" else "sql"
        return self.release.fixtures / f"{self.layout.name}.{suffix}"

    @property
    def seen(self) -> Path:
        """What the release itself read from the store."""
        return self.release.fixtures / f"{self.layout.name}.seen.json"

    @property
    def schema(self) -> Path:
        """The schema that the release printed for Postgres."""
        return self.release.fixtures / f"schema-{'-'.join(self.layout.printed or ['public'])}.sql"

    def restore(self, url: str) -> None:
        """Fills an empty store."""
        if self.layout.store == "postgres":
            dumps.restore("postgres", url, self.schema.read_text("utf-8"))
        dumps.restore(self.layout.store, url, self.data.read_text("utf-8"))

    def make(self, environment: Mapping[str, str]) -> None:
        """Has the release, which is installed in `environment`, write a store, and saves it."""
        layout = self.layout
        with dumps.empty(layout.store) as url:
            if layout.store == "postgres":
                schema = _run(environment, "durable_postgres", "schema", *layout.printed)
                self.schema.write_text(schema, "utf-8")
                if layout.printed:
                    dumps.restore("postgres", url, schema)
            _run(
                environment,
                "conformance.compatibility.write",
                "work",
                layout.name,
                url,
                status=-signal.SIGKILL,
            )
            seen = _run(environment, "conformance.compatibility.write", "report", layout.name, url)
            contents = dumps.dump(layout.store, url)
        self.data.write_text(contents.replace(f"{ROOT}/", ""), "utf-8")  # tracebacks have paths
        self.seen.write_text(_one_record_a_line(seen), "utf-8")


def _run(environment: Mapping[str, str], module: str, *arguments: str, status: int = 0) -> str:
    command = [sys.executable, "-m", module, *arguments]
    done = subprocess.run(
        command, cwd=ROOT, env=environment, capture_output=True, text=True, timeout=30
    )
    if done.returncode != status:
        raise SystemExit(f"{' '.join(command)} ended with {done.returncode}:\n{done.stderr}")
    return done.stdout


def _one_record_a_line(text: str) -> str:
    indented = json.dumps(json.loads(text), indent=1)
    return re.sub(r"\n {5,}|\n {4}(?=\])", " ", indented) + "\n"


def checksum(file: Path) -> str:
    """Returns the SHA-256 of a file."""
    return hashlib.sha256(file.read_bytes()).hexdigest()


def migrations(tree: Path) -> dict[str, str]:
    """Returns the checksum of each migration file, by its path in the tree."""
    files = sorted(tree.glob("packages/*/src/**/*.sql"))
    return {file.relative_to(tree).as_posix(): checksum(file) for file in files}


def checksums(release: Release) -> dict[str, str]:
    """Returns the recorded checksums of a release's migrations and fixtures, by path."""
    lines = (release.fixtures / _CHECKSUMS).read_text().splitlines()
    return {path: digest for digest, path in map(str.split, lines)}


def _freeze(release: Release, tree: Path) -> None:
    fixtures = sorted(file for file in release.fixtures.iterdir() if file.name != _CHECKSUMS)
    digests = migrations(tree) | {
        file.relative_to(ROOT).as_posix(): checksum(file) for file in fixtures
    }
    (release.fixtures / _CHECKSUMS).write_text(
        "".join(f"{digest}  {path}\n" for path, digest in digests.items())
    )


def main() -> None:
    """Makes a release's missing fixtures, and records the checksums of them and its migrations."""
    parser = argparse.ArgumentParser(
        prog="python -m conformance.compatibility.fixture", description=main.__doc__
    )
    parser.add_argument("commit", choices=RELEASES, help="a release in releases.toml")
    release = RELEASES[parser.parse_args().commit]
    release.fixtures.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as folder:
        try:
            checkout = release.unpack(Path(folder))
        except NoHistory as missing:
            raise SystemExit(str(missing)) from None
        for layout in LAYOUTS.values():
            fixture = Fixture(release, layout)
            if not fixture.seen.exists():
                fixture.make(checkout.environment())
                print(fixture.data.relative_to(ROOT))
        _freeze(release, checkout.tree)


if __name__ == "__main__":
    main()
