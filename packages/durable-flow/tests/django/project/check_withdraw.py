"""`withdraw` and `rerun`, which cannot be part of a transaction."""

import pytest
from django.db import transaction

from durable_core.errors import Misconfigured
from durable_flow.django import job
from durable_flow.jobs import Withdrawal


@job
def remind() -> None:
    pass


@pytest.mark.django_db(transaction=True)
def test_they_are_refused_in_a_transaction_and_work_on_commit():
    handle = remind.delay()
    results = []
    with transaction.atomic():
        for call in handle.withdraw, handle.rerun:
            with pytest.raises(Misconfigured, match="on_commit"):
                call()
        transaction.on_commit(lambda: results.append(handle.withdraw()))
    assert results == [Withdrawal.WITHDRAWN]
