"""What `replay` checks for the workflow of a key, which has no calls to replay."""

from durable_flow.entities._declaration import Declaration
from durable_flow.entities._records.forms import Line, open_letter
from durable_flow.runtime.history.messages import message_in
from durable_flow.runtime.hooks.note import Notes


async def check_line(records: Notes, declaration: Declaration) -> None:
    """Raises if this code cannot read the whole state, or a waiting message."""
    line = Line(records)
    if declaration.states is not None and (saved := line.saved()) is not None:
        declaration.states.check_fields(records, saved)
        await declaration.states.open(records, saved)
    for entry in records.entries(line.handled):
        _, message = open_letter(message_in(records[entry]))
        declaration.messages.unwrap(records.workflow, message)
