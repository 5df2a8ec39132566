"""The former path of `_support.processes`."""

import sys

from durable_conformance._support import processes

sys.modules[__name__] = processes
