"""The former path of `_support.context`."""

import sys

from durable_conformance._support import context

sys.modules[__name__] = context
