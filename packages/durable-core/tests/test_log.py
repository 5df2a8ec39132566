"""The library's logger, and its memory of the warnings that are logged once."""

from durable_core import _log


def test_the_memory_of_a_warning_is_limited(monkeypatch):
    monkeypatch.setattr(_log, "_MOST_REMEMBERED", 2)
    firsts = [_log.is_first("warning", subject) for subject in "abacca"]
    assert firsts == [True, True, False, True, False, True]


def test_a_dict_as_the_only_argument_is_logged(caplog):
    _log.log.warning("the tags are %s", {"team": "a\nb"})
    assert caplog.messages == [r"the tags are {'team': 'a\nb'}"]
