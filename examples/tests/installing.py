"""Environments that have only what a line of the page "Packages and platforms" names."""

import re
import shlex
import subprocess
import sys
from pathlib import Path

_LINE = re.compile(r"^pip install \S+\{([\w,]+)\}(.*)$", re.MULTILINE)


def requirements(framework, store):
    """Follows the line for a framework, with the page's replacements for Flask and Postgres."""
    page = Path("docs/installation.md").read_text("utf-8")
    heading = re.search(rf"^## .*{framework}", page, re.MULTILINE)
    ours, others = _LINE.search(page, heading.end()).groups()
    if framework == "Flask":
        assert "aiosqlite fastapi uvicorn" in others
        others = others.replace("aiosqlite fastapi uvicorn", "flask")
    if store == "postgres":
        ours, others = ours.replace("sqlite", "postgres"), f"{others} psycopg[binary]"
    return [*(f"./packages/durable-{name}" for name in ours.split(",")), *shlex.split(others)]


def install(folder, packages):
    """Makes an environment, and returns its Python. Versions are those of the running one."""
    python, versions = folder / "bin" / "python", folder / "versions.txt"
    _uv("venv", "--python", sys.executable, folder)
    frozen = _uv("pip", "freeze", "--python", sys.executable).splitlines()
    versions.write_text("\n".join(line for line in frozen if "durable" not in line))
    _uv("pip", "install", "--python", python, "--no-sources", "--constraint", versions, *packages)
    return python


def _uv(*arguments):
    return subprocess.check_output(["uv", "--quiet", *arguments], text=True, timeout=600)
