"""The former path of `_support.expect`."""

import sys

from durable_conformance._support import expect

sys.modules[__name__] = expect
