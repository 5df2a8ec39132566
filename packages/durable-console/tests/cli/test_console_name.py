"""The name that `durable console` takes from the store's URL."""

import pytest

from durable_console._cli.serve import _name_in


@pytest.mark.parametrize(
    ("url", "name"),
    [
        ("", ""),
        ("sqlite:///data/shop.db", "shop.db"),
        ("postgresql://app@one:5432,two:5432/shop?sslmode=require", "shop"),
        ("redis://cache:6379/3", "cache"),
    ],
)
def test_it_is_that_of_the_database_or_else_of_the_host(url, name):
    assert _name_in(url) == name


@pytest.mark.parametrize("password", ["x[secret]y", "se/cret", "se?cret", "se@cret", "se#cret"])
@pytest.mark.parametrize("url", ["postgresql://app:{}@db/shop", "postgresql://db/shop?password={}"])
def test_it_has_no_part_of_a_password(url, password):
    assert _name_in(url.format(password)) in ("shop", "")
