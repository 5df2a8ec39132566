"""The former path of `durable_core.client.answer_types`.

It is here and not in `_compat` so that type checkers see it.
"""

from durable_core._compat.moved import forward
from durable_core.client.answer_types import AnswerField, AnswerType, answer_type

__all__ = ["AnswerField", "AnswerType", "answer_type"]

forward(__name__, "durable_core.client.answer_types")
