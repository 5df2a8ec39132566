"""Refuses the releases of other durable packages that this engine cannot work with.

They accept every core below 1.0, so an installer sees no conflict. One of `durable-ai` would do
I/O on the workflow's event loop, and one of the kit would miss the calls that it has to check.
"""

import re
import sys
from functools import cache
from importlib.util import find_spec

from durable_core.errors import Misconfigured

_LOWEST = (0, 16)


def refuse_old_companions() -> None:
    """Raises `Misconfigured` for such a release.

    A workflow function may import `durable_ai` late, so that counts once it is installed. The kit
    often lies unused beside a worker, and counts once it is imported.
    """
    _refuse_if_old("durable_ai")
    if "durable_conformance" in sys.modules:
        _refuse_if_old("durable_conformance")


@cache
def _refuse_if_old(package: str) -> None:
    if package not in sys.modules and find_spec(package) is None:
        return
    from importlib.metadata import PackageNotFoundError, version  # slow to import

    distribution = package.replace("_", "-")
    try:
        installed = version(distribution)
    except PackageNotFoundError:  # it runs from a folder
        return
    release = tuple(int(number) for number in re.findall(r"\d+", installed)[: len(_LOWEST)])
    if release < _LOWEST:
        lowest = ".".join(map(str, _LOWEST))
        raise Misconfigured(
            f"{distribution} {installed} cannot work with this release of durable-core: "
            f"pip install --upgrade '{distribution}>={lowest}'"
        )
