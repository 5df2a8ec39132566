"""Reads the record that shows whether a client has a workflow's codec. [RUN-CODEC-NOTE]"""


def is_of_other_codec(note: object) -> bool:
    """Returns whether the value of `sealing.CODEC_NOTE` was decoded as something else."""
    return note is not None
