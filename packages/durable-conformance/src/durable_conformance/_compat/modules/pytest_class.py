"""The former path of `_runner.pytest_class`."""

import sys
from functools import partial

from durable_conformance._runner import pytest_class

__getattr__ = partial(getattr, pytest_class)  # for a thread that already holds this module
sys.modules[__name__] = pytest_class
