"""`python -m durable_postgres` with wrong arguments."""

import pytest

from durable_postgres.__main__ import main

URL = "postgresql://shop:hunter2@localhost/shop"


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["schema", URL], "not an address"),
        (["schema", "host=localhost password=hunter2", "--on-coordinator"], "not an address"),
        (["schema", "app", URL], "must be a whole number"),
        ([URL], "invalid choice"),
    ],
)
def test_an_address_is_refused_and_not_repeated(arguments, said, capsys):
    with pytest.raises(SystemExit, match="2"):
        main(arguments)
    printed, error = capsys.readouterr()
    assert printed == ""
    assert said in error
    assert "hunter2" not in error


def test_an_empty_name_is_refused_without_a_traceback(capsys):
    assert main(["schema", ""]) == 2
    assert capsys.readouterr() == ("", "'' cannot be the name of a schema\n")
