"""The former path of `_models.races`."""

import sys

from durable_conformance._models import races

__getattr__ = races.__getattribute__  # for a thread that already holds this module
sys.modules[__name__] = races
