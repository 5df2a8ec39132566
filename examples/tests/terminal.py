"""Runs the commands of a chapter, to compare their output with the page."""

import re
import shlex
import signal
import subprocess


def pattern(shown):
    """Matches a line whatever its columns' widths, its times, and what `…` stands for."""
    parts = [re.escape(part) for part in re.split(r"…|\d+ s ago|\d+ ms| +", shown)]
    return ".*".join(parts)


def output_until(command, last, *, kills):
    """Runs a command until it has printed the line `last`, and then ends it."""
    printed = []
    with subprocess.Popen(
        shlex.split(command), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as process:
        try:
            for line in process.stdout:
                printed.append(line.rstrip())
                if re.search(pattern(last), line):
                    break
            if not kills:
                process.send_signal(signal.SIGINT)
                process.communicate(timeout=120)
        finally:
            process.kill()
    return printed


def follow(block):
    """Runs the commands of a `console` block, and compares what each prints.

    A program's standard output has to be exactly the lines shown. The `durable` command may
    print others between them, and a worker is stopped after the last.
    """
    for part in re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]:
        command, *shown = part.splitlines()
        if command.startswith("durable worker"):
            printed = output_until(command, shown[-1], kills=False)
        else:
            output = subprocess.check_output(shlex.split(command), text=True, timeout=120)
            printed = output.splitlines()
        if command.startswith("durable"):
            assert re.search(r"[\s\S]*".join(map(pattern, shown)), "\n".join(printed)), printed
        else:
            assert printed == shown
