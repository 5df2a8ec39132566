"""The path of `_runner.pytest_class` in the first release."""

import sys
from functools import partial

from durable_conformance._runner import pytest_class
from durable_core.backend.deprecation import warn

warn(__name__, "durable_conformance.Conformance")
__getattr__ = partial(getattr, pytest_class)  # for a thread that already holds this module
sys.modules[__name__] = pytest_class
