"""The former path of `_support.expect`."""

import sys
from functools import partial

from durable_conformance._support import expect

__getattr__ = partial(getattr, expect)  # for a thread that already holds this module
sys.modules[__name__] = expect
