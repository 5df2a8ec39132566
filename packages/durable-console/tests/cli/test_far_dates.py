"""A date that is over half a year away has its year, which would show a typo."""

from datetime import UTC, datetime

import pytest

from durable_console._service.text.formatting import at

NOW = datetime(2026, 12, 1, tzinfo=UTC)


@pytest.mark.parametrize(
    ("day", "shown"),
    [
        ("2027-03-01", "01 Mar"),
        ("2026-09-01", "01 Sep"),
        ("2027-09-01", "01 Sep 2027"),
        ("2026-03-01", "01 Mar 2026"),
        ("2072-03-01", "01 Mar 2072"),
    ],
)
def test_only_a_far_date_has_its_year(day: str, shown: str) -> None:
    assert at(datetime.fromisoformat(f"{day}T00:00Z"), NOW) == shown


async def test_a_start_in_a_mistyped_year_is_listed_with_the_year(desk):
    await desk.cli("start", "renewal/1", "1", "--delay", "2072-03-10")
    assert "Mar 2072" in await desk.cli("list")
