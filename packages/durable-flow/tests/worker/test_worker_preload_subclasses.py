"""`--preload` with subclasses of the rotating log handlers."""

import sys

import pytest
from preloaded import results_of, write_application
from supervised import wait_for_end

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="--preload needs Linux"),
]

# A file has room for two lines. The locks do not block, so that a conflict fails and does not hang.
APPLICATION = """
import contextlib, fcntl
from logging.handlers import RotatingFileHandler

@contextlib.contextmanager
def locked(path):
    descriptor = os.open(path, os.O_RDONLY)
    fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    yield
    os.close(descriptor)

class LocksLog(RotatingFileHandler):
    def doRollover(self):
        with locked(self.baseFilename):
            super().doRollover()

class LocksFolder(RotatingFileHandler):
    def doRollover(self):
        with locked(os.path.dirname(self.baseFilename)):
            super().doRollover()

def WithRotator(*args, **kwargs):
    def rotate(source, target):
        with locked(source):
            os.rename(source, target)

    handler = RotatingFileHandler(*args, **kwargs)
    handler.rotator = rotate
    return handler

class AsksAgain(RotatingFileHandler):
    def doRollover(self):
        if self.shouldRollover(logging.makeLogRecord({"msg": "?"})):
            super().doRollover()

class Moves(RotatingFileHandler):
    moves = 0

    def doRollover(self):
        self.moves += 1
        self.stream.close()
        self.stream = open(f"{self.baseFilename}.{self.moves}", "a")

class Protects(RotatingFileHandler):
    def doRollover(self):
        super().doRollover()
        os.chmod(self.baseFilename + ".1", 0o400)

class OpensDescriptor(RotatingFileHandler):
    def _open(self):
        flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND
        return os.fdopen(os.open(self.baseFilename, flags, 0o600), "a")

class OpensRelativePath(RotatingFileHandler):
    def _open(self):
        return open(os.path.relpath(self.baseFilename), "a")

log = logging.getLogger("shop")
for kind in KINDS:
    log.addHandler(globals()[kind](kind, maxBytes=5, backupCount=9))

@client.job(name="logs")
def logs(name: str):
    note(name)
    for letter in name:
        log.info(letter)
"""


def logged(project, kinds, jobs, prelude=""):
    """Runs each job in a process of its own. Returns the letters in each file of each handler."""
    write_application(project, prelude + APPLICATION, KINDS=kinds)
    with project.worker("--preload --max-runs 1 -c 1") as running:
        for name in jobs:
            results_of(project, "logs", [name])
            wait_for_end(project.pids(name))
        assert running.stop() == 0
    assert "WARNING" not in running.log
    return {
        kind: sorted(path.read_text().replace("\n", "") for path in project.folder.glob(f"{kind}*"))
        for kind in kinds
    }


def test_a_handler_rotates_in_its_own_way(project):
    """RUN-PRELOAD-ROTATION"""
    kinds = ["LocksLog", "WithRotator", "AsksAgain", "Moves"]
    assert logged(project, kinds, ["abcdef"]) == {kind: ["ab", "cd", "ef"] for kind in kinds}


def test_twin_the_processes_share_the_rotation_of_a_subclass(project):
    kinds = ["LocksFolder", "Protects", "OpensDescriptor", "OpensRelativePath"]
    assert logged(project, kinds, ["abc", "def"]) == {kind: ["ab", "cd", "ef"] for kind in kinds}


MUTANTS = """
from durable_flow.runtime.worker._preload import rotation

rotation._open_lock = lambda handler: os.open(handler.baseFilename, os.O_RDONLY)
rotation.SharedRotation._rotate = lambda self: self._handler.doRollover()
rotation._has_other_name = lambda stream, path: False
"""


def test_each_mutant_is_noticed_by_a_handler(project):
    """RUN-PRELOAD-ROTATION"""
    files = logged(project, ["LocksLog", "AsksAgain", "Moves"], ["abcdef"], MUTANTS)
    assert ["ab", "cd", "ef"] not in files.values()
