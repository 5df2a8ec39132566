"""The former path of `_runner.gaps`."""

import sys
from functools import partial

from durable_conformance._runner import gaps

__getattr__ = partial(getattr, gaps)  # for a thread that already holds this module
sys.modules[__name__] = gaps
