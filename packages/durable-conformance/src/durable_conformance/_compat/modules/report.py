"""The former path of `_runner.report`."""

import sys
from functools import partial

from durable_conformance._runner import report

__getattr__ = partial(getattr, report)  # for a thread that already holds this module
sys.modules[__name__] = report
