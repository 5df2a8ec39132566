"""The former path of `_support.watchdog`."""

import sys

from durable_conformance._support import watchdog

sys.modules[__name__] = watchdog
