"""Whether a coroutine function does nothing asynchronous except the `await` at which it waits."""

import dis
from types import FrameType


def awaits_only_once(frame: FrameType) -> bool:
    """Returns whether the function of a waiting frame has one `await`, and that is in no loop.

        async def approve():
            return await run.child("approval", ...)

    On a Python with other instructions the result is `False`, and a shield around the function
    lasts longer. Test: `test_a_cancellation_waits_no_longer_than_the_timeout`.
    """
    instructions = list(dis.get_instructions(frame.f_code))
    awaits = [one for one in instructions if one.opname in ("GET_AWAITABLE", "GET_ANEXT")]
    loops = (one for one in instructions if one.opname == "JUMP_BACKWARD")
    return len(awaits) == 1 and not any(one.argval < frame.f_lasti < one.offset for one in loops)
