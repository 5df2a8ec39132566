"""The former path of `_schema`."""

import sys

from durable_redis import _schema

__getattr__ = _schema.__getattribute__  # for a thread that already holds this module
sys.modules[__name__] = _schema
