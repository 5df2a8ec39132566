"""The former path of `_runner.engine`."""

import sys
from functools import partial

from durable_conformance._runner import engine

__getattr__ = partial(getattr, engine)  # for a thread that already holds this module
sys.modules[__name__] = engine
