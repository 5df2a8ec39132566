"""A transactional step that writes to a database of SQLite."""

import sqlite3
from contextlib import closing
from dataclasses import dataclass

from durable_flow.runtime.execution.transactional import TransactionalStep


class Writes(TransactionalStep):
    """The least that an integration does. `after_commit` is awaited as an ORM's hook would be."""

    def __init__(self, path, function, after_commit=None):
        super().__init__(function)
        self.path, self.function, self.after_commit = path, function, after_commit

    def __call__(self, *args):
        self.refuse_call_in_workflow()

    async def attempt(self, recorder, args, kwargs, /):
        with closing(sqlite3.connect(self.path, isolation_level=None)) as connection:

            async def work():
                return self.function(connection, *args, **kwargs)

            connection.execute("BEGIN")
            await recorder.record(connection, work)
            connection.commit()
        if self.after_commit is not None:
            await self.after_commit()


@dataclass
class Row:
    text: str


def insert(connection, text, suffix="") -> Row:
    connection.execute("INSERT INTO rows VALUES (?)", (text + suffix,))
    return Row(text + suffix)
