"""The CLI reference is what the commands say."""

from conformance.repository import cli_reference


def test_the_page_is_up_to_date():
    page = cli_reference.PAGE.read_text(encoding="utf-8")
    assert page == cli_reference.render(), "run `python -m conformance.repository.cli_reference`"
