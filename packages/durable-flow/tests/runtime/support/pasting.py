"""Pastes advised commands into a real shell, whose programs only print their arguments."""

import re
import shutil
import subprocess
import tempfile

import pytest

AWKWARD = {
    "space": "ann lee",
    "spaces": "ann   lee",
    "quotes": 'o\'brien "jr"',
    "semicolon": "ann; echo ran",
    "substitution": "$(echo ran) $HOME *",
    "backticks": "ann`echo ran`",
    "backslash": "ann\\",
    "line break": "ann\necho 'ran' \"too\"",
    "escape": "ann\x1b[2Jé\x85",
    "replaced": "j\ufffdrg",
    "dash": "-ann",
}
"""Names that a shell would split, expand or run, or that are hard to show."""

each_awkward_name = pytest.mark.parametrize("name", AWKWARD.values(), ids=AWKWARD)

_STUBS = r"""
durable() { printf '%s\0' "$@"; }
python() { printf '%s\0' "$@"; }
"""


def pasted(command):
    """Returns the arguments that `durable` or `python` gets. Any other output is among them."""
    bash = shutil.which("bash")
    if bash is None:
        pytest.skip("this system has no bash to paste a command into")
    with tempfile.TemporaryDirectory() as folder:
        script = (_STUBS + command).encode()
        ran = subprocess.run([bash], input=script, cwd=folder, capture_output=True, check=False)
    assert (ran.returncode, ran.stderr) == (0, b""), command
    return ran.stdout.decode().removesuffix("\0").split("\0")


def pasted_options(options):
    """Returns the arguments that a command gets if these options are added to it."""
    return pasted(f"durable {options}")


def between_backticks(text, beginning):
    """Returns what a reader would copy: the last text between backticks that begins so."""
    return re.findall(rf"`({re.escape(beginning)}[^`]*)`", text)[-1]
