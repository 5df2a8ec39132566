"""The slots that a workflow keeps from pass to pass, whichever limit has asked for them.

`durable_flow.limit` builds `run.hold` on these, and so can a library's own limit, through
`durable_flow.runtime.execution.limits`. They are a part of the runtime because `delete` and
`resume` free them, and because the start of a child names them.

| module | job |
| --- | --- |
| `records` | how a hold is noted in the history |
| `slots` | says what a hold is, and frees its slot in the store |
| `of_pass` | keeps the markers of a running pass in step with the slots |
| `children` | finds the children for which a failed or deleted holder keeps its slot |
| `ended` | frees the slots that ended holders have left taken |
"""
