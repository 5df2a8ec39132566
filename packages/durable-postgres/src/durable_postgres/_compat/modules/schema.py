"""The former path of `_schema`, with the names that it has lost."""

import sys
from functools import partial

from durable_postgres import _migrations, _schema, _sql

_schema.__dict__.update(migrations=_migrations.migrations, rendered=_migrations.rendered, sql=_sql)
__getattr__ = partial(getattr, _schema)  # for a thread that already holds this module
sys.modules[__name__] = _schema
