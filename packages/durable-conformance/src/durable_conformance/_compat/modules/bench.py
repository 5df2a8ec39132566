"""The former path of `_support.context`."""

import sys
from functools import partial

from durable_conformance._support import context

__getattr__ = partial(getattr, context)  # for a thread that already holds this module
sys.modules[__name__] = context
