"""For integrations with ORMs: steps whose writes commit with the step's record.

Applications use `durable_flow.django.atomic` or `durable_flow.sqlalchemy.transactional`.
"""

from durable_flow.runtime._steps.transactional import Recorder, TransactionalStep

__all__ = ["Recorder", "TransactionalStep"]
