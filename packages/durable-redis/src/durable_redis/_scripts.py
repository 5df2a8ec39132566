"""The Lua scripts, one file for each operation, read on first use.

A line `--@include NAME` stands for `lua/include/NAME.lua`.
"""

from __future__ import annotations

import hashlib
from functools import cache
from importlib.resources import files
from typing import NamedTuple

_INCLUDE = "--@include "


class Script(NamedTuple):
    """A script and its SHA-1, by which a server knows it."""

    text: bytes
    sha: bytes


@cache
def script(name: str, *, old: bool = False) -> Script:
    """Returns the script of an operation.

    `old` is for servers below 7.0, which refuse a first line that begins with `#!`.

    A name that begins with `_compat/` is that of a file in the `lua` folder of that package.
    """
    lines = list[str]()
    for line in _read("lua", name)[old:]:
        lines += (
            _read("lua/include", line.removeprefix(_INCLUDE))
            if line.startswith(_INCLUDE)
            else [line]
        )
    text = "\n".join(lines).encode()
    sha = hashlib.sha1(text, usedforsecurity=False).hexdigest().encode()
    return Script(text, sha)


def _read(folder: str, name: str) -> list[str]:
    package, slash, stem = name.rpartition("/")
    return (
        files("durable_redis")
        .joinpath(f"{package}{slash}{folder}/{stem}.lua")
        .read_text(encoding="utf-8")
        .splitlines()
    )
