"""The short examples run as they stand, and say what their readers are told."""

import subprocess
import sys

import pytest

SAID = {
    "approval": """\
the train is paid for
the dinner is not paid for
a signal after the timeout: first=False, stored value=False
""",
    "fork": """\
  researching tides: an hour's work
  writing in a dry tone
Finished(value='a dry text from notes on tides')
  writing in a cheerful tone
Finished(value='a cheerful text from notes on tides')
""",
    "graph": """\
  looking for a flight to Turin
  looking for a hotel in Turin
Finished(value=550)
""",
    "inbox": """\
  hello
  is anybody here?
  goodbye
3 messages were received
""",
    "saga": """\
  booking a flight
  booking a hotel
  booking a car
  cancelling a car
  cancelling a hotel
  cancelling a flight
undone: 'car' failed: SoldOut: there is no car
""",
}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("how", "name"),
    [*(("examples/{}.py", name) for name in sorted(SAID)), ("-mexamples.{}", "saga")],
)
def test_a_short_example_runs(store: str, how: str, name: str) -> None:
    """As a file, and one as a module, too."""
    ran = subprocess.run(
        [sys.executable, how.format(name), store],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert (ran.stdout, ran.stderr, ran.returncode) == (SAID[name], "", 0)
