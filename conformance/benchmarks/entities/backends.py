"""A new server for each round. Each listens on loopback only, and flushes every commit."""

import os
import signal
import subprocess
import tempfile
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from durable_conformance import servers

RESTATE_PROGRAM = "restate-server"

_RESTATE_CONFIG = """
disable-telemetry = true
default-num-partitions = 1
listen-mode = "tcp"
bind-ip = "127.0.0.1"
bind-address = "127.0.0.1:{node}"
advertised-address = "http://127.0.0.1:{node}"
log-filter = "error"

[ingress]
bind-address = "127.0.0.1:{ingress}"

[admin]
bind-address = "127.0.0.1:{admin}"
"""


class Backend(NamedTuple):
    url: str
    pid: int


@contextmanager
def postgres() -> Generator[Backend]:
    with servers.postgres() as server:
        yield Backend(server.url, server.pids[0])


@contextmanager
def restate() -> Generator[Backend]:
    """Yields the URLs of the ingress and of the admin API, with a space between them."""
    node, ingress, admin = servers.free_ports(3)
    with tempfile.TemporaryDirectory() as folder:
        config = Path(folder, "restate.toml")
        config.write_text(_RESTATE_CONFIG.format(node=node, ingress=ingress, admin=admin))
        # Variables named RESTATE_… would override the file.
        environment = {"PATH": os.environ["PATH"], "DO_NOT_TRACK": "true"}
        with subprocess.Popen(
            [RESTATE_PROGRAM, "--config-file", config],
            cwd=folder,
            env=environment,
            stdout=subprocess.DEVNULL,
            process_group=0,  # npm's command starts the server as its child
        ) as process:
            try:
                yield Backend(f"http://127.0.0.1:{ingress} http://127.0.0.1:{admin}", process.pid)
            finally:
                os.killpg(process.pid, signal.SIGKILL)
