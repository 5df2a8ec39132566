"""The former path of `_sql`."""

import sys

from durable_postgres import _sql

__getattr__ = _sql.__getattribute__  # for a thread that already holds this module
sys.modules[__name__] = _sql
