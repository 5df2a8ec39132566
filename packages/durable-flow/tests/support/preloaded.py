"""Writes applications for the tests of `--preload`."""

PRELUDE = """
import atexit, logging.handlers, os, signal, socket, threading
from pathlib import Path
from troubled_jobs import client, hangs, leaks, note, quick
"""


def write_application(project, source, **constants):
    lines = [f"{name} = {value!r}\n" for name, value in constants.items()]
    (project.folder / "application.py").write_text("".join([PRELUDE, *lines, source]))
    project.module = "application"


def results_of(project, job, names):
    project.enqueue(job, *names)
    return [project.outcome(f"{job}/{name}").value for name in names]
