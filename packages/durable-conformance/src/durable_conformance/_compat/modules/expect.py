"""The former path of `_support.expect`."""

import sys

from durable_conformance._support import expect

__getattr__ = expect.__getattribute__  # for a thread that already holds this module
sys.modules[__name__] = expect
