"""The former path of `_support.watchdog`."""

import sys
from functools import partial

from durable_conformance._support import watchdog

__getattr__ = partial(getattr, watchdog)  # for a thread that already holds this module
sys.modules[__name__] = watchdog
