"""`fail_on_io` sees Django's mail, although the backends of tests reach no socket."""

import pytest
from django.core.mail.backends import console, dummy, locmem

from durable_conformance.testing import crash_everywhere
from durable_flow import BlockingRun, workflow


@pytest.fixture(params=[locmem, console, dummy])
def send(request):
    """What `send_mass_mail` does: it calls no `EmailMessage.send`."""

    def send_all() -> None:
        request.param.EmailBackend().send_messages([])

    return send_all


async def test_mass_mail_outside_a_step_fails(send):
    @workflow
    def newsletter(run: BlockingRun) -> None:
        send()
        run.now("sent")

    with pytest.raises(AssertionError, match="uses the network outside a step"):
        await crash_everywhere(newsletter, fail_on_io=True)


async def test_twin_mass_mail_in_a_step_passes(send):
    @workflow
    def newsletter(run: BlockingRun) -> None:
        run.step("send", send)

    assert (await crash_everywhere(newsletter, fail_on_io=True)).keys == ("input", "send")
