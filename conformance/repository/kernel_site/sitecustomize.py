"""Has a process run on the new engine, if this folder is on its `PYTHONPATH`."""

from importlib.util import find_spec
from pathlib import Path

_core = find_spec("durable_core")

if _core and _core.origin and Path(_core.origin).with_name("_kernel").exists():  # no old release
    from durable_core import _seam
    from durable_core._kernel.engine import Kernel

    _seam.new_engine = Kernel()
