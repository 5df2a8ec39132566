"""The former path of `_runner.gaps`."""

import sys

from durable_conformance._runner import gaps

__getattr__ = gaps.__getattribute__  # for a thread that already holds this module
sys.modules[__name__] = gaps
