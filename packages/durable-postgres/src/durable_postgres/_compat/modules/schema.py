"""The former path of `_schema`, with the two names that it has lost to `_migrations`."""

import sys

from durable_postgres import _migrations, _schema

_schema.__dict__.update(migrations=_migrations.migrations, rendered=_migrations.rendered)
sys.modules[__name__] = _schema
