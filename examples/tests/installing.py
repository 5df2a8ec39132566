"""Environments that have only what a line of the page Installation names."""

import re
import shlex
import subprocess
import sys
from pathlib import Path

_LINE = re.compile(r"^pip install \S+\{([\w,]+)\}(.*)$", re.MULTILINE)


def requirements(framework, store):
    """Follows the line for a framework, and the page's sentences on Flask and Postgres."""
    page = Path("docs/installation.md").read_text("utf-8")
    heading = re.search(rf"^## .*{framework}", page, re.MULTILINE)
    ours, others = _LINE.search(page, heading.end()).groups()
    if framework == "Flask":
        new, old = re.search(r"For Flask, write `(.+?)` in place of `(.+?)`", page).groups()
        others = others.replace(old, new)
    if store == "postgres":
        sentence = r"For Postgres, write `(.+?)` in place of `(.+?)`, and add `(.+?)`"
        new, old, driver = re.search(sentence, page).groups()
        ours, others = ours.replace(old, new), f"{others} {driver}"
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
