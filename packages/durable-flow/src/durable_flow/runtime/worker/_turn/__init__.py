"""One turn: a delivery of a workflow to this worker, from the claim to the end of the pass.

| module | job |
| --- | --- |
| `turn` | runs the turn |
| `lease` | renews it, and lists its long steps |
| `admission` | the checks before a pass, in their order |
| `cancelled_parent`, `other_queue`, `timing` | three of those checks |
| `head_start` | which jobs begin without a pass |
| `overrun` | a workflow that is delivered again while one of its steps still runs |
| `wait_lists` | leaves the wait list of a removed limit |
"""
