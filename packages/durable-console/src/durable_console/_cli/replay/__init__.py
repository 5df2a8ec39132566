"""`durable replay`: checks new code against a store, for a deploy pipeline.

`command` has the options, and `functions` imports the code. `certain_holds` reads its source, and
`check` compares it with the store's workflows and `schedules`.
"""

from durable_console._cli.replay.command import replay

__all__ = ["replay"]
