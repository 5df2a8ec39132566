"""A field that cannot be read is the sender's mistake, and no failure of the console."""

import pytest

from asking import ask


@pytest.mark.parametrize(
    "fields",
    [{"value": "[" * 5_000}, {"value": "1" * 2_000_000}, {"deadline": "14:00 America/Indiana"}],
)
async def test_an_unreadable_field_is_a_bad_request(desk, fields):
    form = {"workflow": "order/1", **fields}
    answer = await ask(desk.site, "/start", form, sec_fetch_site="same-origin")
    assert answer.status == 400
