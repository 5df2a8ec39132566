"""The store calls and the advice that the client, the engine and the worker share.

| module | job |
| --- | --- |
| `store_calls` | revives a workflow, sends a record to its engine |
| `revivals` | tells `revive` from `cancel`, which also makes a failed workflow due |
| `cautions` | words what to check before a retry, and quotes a command for the shell |
| `details` | takes the details of a failure to a store, and back |
| `simulated` | keeps a client's writes from a real store during `simulate` |
| `carrying` | knows the running attempt, and the context that a start takes along |
| `family` | cancels the children of a workflow |
| `waiters` | finds and notifies the workflows that wait for the end of another |
| `size_limits` | finds the limits of a store, and counts what an inbox holds |
"""
