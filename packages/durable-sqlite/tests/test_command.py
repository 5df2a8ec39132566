"""`python -m durable_sqlite` with wrong arguments."""

import pytest

from durable_sqlite.__main__ import main


@pytest.mark.parametrize("command", ["schema", "migrate"])
@pytest.mark.parametrize("url", ["sqlite:///shop.db", "postgresql://shop:hunter2@localhost/shop"])
def test_a_url_is_refused_and_not_repeated(command, url, capsys):
    with pytest.raises(SystemExit, match="2"):
        main([command, url])
    printed, error = capsys.readouterr()
    assert printed == ""
    assert "must be the path of an SQLite file, not a URL" in error
    assert url not in error
