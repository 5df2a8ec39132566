"""The former path of `_support.watchdog`."""

import sys

from durable_conformance._support import watchdog

__getattr__ = watchdog.__getattribute__  # for a thread that already holds this module
sys.modules[__name__] = watchdog
