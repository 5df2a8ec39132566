"""The former path of `_runner.run`."""

import sys
from functools import partial

from durable_conformance._runner import run

__getattr__ = partial(getattr, run)  # for a thread that already holds this module
sys.modules[__name__] = run
