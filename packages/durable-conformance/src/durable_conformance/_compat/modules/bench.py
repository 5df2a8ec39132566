"""The former path of `_support.context`."""

import sys

from durable_conformance._support import context

__getattr__ = context.__getattribute__  # for a thread that already holds this module
sys.modules[__name__] = context
