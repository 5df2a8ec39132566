"""How a turn ends: the worker decides what becomes of the workflow, and tells the store.

| module | job |
| --- | --- |
| `decisions` | the possible decisions, and the store call for each |
| `pass_results` | the decision for a pass that has returned, or waits |
| `finalization` | what has to happen before the store gets the decision |
| `refusals` | what a turn does when the store does not accept the decision |
| `next_run` | restarts a workflow that would end with an unread message |
"""
