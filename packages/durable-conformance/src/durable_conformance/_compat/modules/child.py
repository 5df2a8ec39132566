"""The former path of `_support.subprocess_main`."""

import sys

from durable_conformance._support import subprocess_main

__getattr__ = subprocess_main.__getattribute__  # for a thread that already holds this module
sys.modules[__name__] = subprocess_main
