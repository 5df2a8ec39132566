"""The former path of `_schema`."""

import sys
from functools import partial

from durable_redis import _schema

__getattr__ = partial(getattr, _schema)  # for a thread that already holds this module
sys.modules[__name__] = _schema
