"""The wrong versions of `log_once`, for `test_flow_mutants.py`."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

REPEATS = "durable_flow._repeats:Repeats"


@breaks("RUN-REPEAT", f"{REPEATS}.is_repeat", "a replay hides each line")
def _(real, repeats, text):
    return real(repeats, text) or bool(repeats._earlier)


@breaks("RUN-REPEAT-FAILED", f"{REPEATS}._will_replay", "a failed turn notes all lines")
def _(*_):
    return True


@breaks("RUN-REPEAT-FAILED", f"{REPEATS}._will_replay", "a second failure is not logged")
def _(_real, repeats, use):
    return use.written < len(repeats._records.written)


@breaks("RUN-REPEAT-UNWINDING", "durable_flow.logs:_will_run_again", "a suspension logs `finally`")
def _(*_):
    return False


@breaks("RUN-REPEAT-LIMIT", f"{REPEATS}._are_texts_varying", "each varying text is noted")
def _(*_):
    return False


@breaks("RUN-REPEAT-LIMIT", f"{REPEATS}._room", "the notes have no limit")
def _(*_):
    return 100
