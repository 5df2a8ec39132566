"""The supervisor kills a process's group, and may die itself at any moment of that."""

import os
import signal
import subprocess
import sys
from contextlib import suppress

import pytest
from supervised import wait_for_end

from durable_flow.runtime.worker._processes import groups

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux lists a group")

# A worker, its guard, a step's subprocess, and something that passes for a resource tracker.
GROUP = """
exec 3<&0
(read _ <&3; kill -KILL 0) & guard=$!
sleep 600 & step=$!
bash -c 'echo $0 $1 $2 $$; read _ <&3' $$ $guard $step "$TITLE" &
wait
"""


class SupervisorDied(BaseException):
    pass


@pytest.fixture
def group(request):
    name = groups._TRACKER.decode() if request.param == "tracker" else "other"
    with subprocess.Popen(
        ["bash", "-c", GROUP],
        env=os.environ | {"TITLE": name},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        start_new_session=True,
    ) as worker:
        try:
            yield worker, [int(pid) for pid in worker.stdout.readline().split()]
        finally:
            with suppress(ProcessLookupError):
                os.killpg(worker.pid, signal.SIGKILL)


@pytest.mark.parametrize(
    ("group", "signals"), [("none", 1), ("tracker", 1), ("tracker", 2)], indirect=["group"]
)
def test_no_process_stays_if_the_supervisor_dies_meanwhile(group, signals, monkeypatch):
    worker, pids = group
    sent = []

    def dying_after(send):
        def send_and_die(pid, number):
            send(pid, number)
            sent.append(number)
            if len(sent) == signals:
                raise SupervisorDied

        return send_and_die

    with monkeypatch.context() as patch:
        patch.setattr(os, "kill", dying_after(os.kill))
        patch.setattr(os, "killpg", dying_after(os.killpg))
        with pytest.raises(SupervisorDied):
            groups.kill_group(worker.pid)
    worker.stdin.close()  # as the supervisor's death does
    wait_for_end(pids)
