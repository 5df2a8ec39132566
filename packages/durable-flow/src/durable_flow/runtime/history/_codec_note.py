"""Reads the record that shows whether a client has a workflow's codec. [RUN-CODEC-NOTE]"""


def is_of_other_codec(note: object) -> bool:
    """Returns whether the `sealing.CODEC_NOTE` record, which holds `None`, was decoded wrongly."""
    return note is not None
