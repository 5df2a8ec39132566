"""The live half of a pass: decides what happens next, does it, and records it.

The workflow learns of a decision only from its record, so nothing here has to be deterministic.

| module | job |
| --- | --- |
| `driver` | takes turns with the machine, until the workflow waits or ends |
| `agenda` | the calls that need no attention now |
| `beginning` | begins calls, unless a test tool holds them back |
| `causes` | picks the wait that ends next: rule 3 |
| `stopping` | ends the calls of a cancelled task or workflow |
| `hold_ups` | what a cancellation waits for, and the calls that are given up |
| `steps`, `attempt`, `outcomes`, `transaction` | run the attempts of steps, and record their ends |
| `children` | starts, retries and cancels children |
| `waits` | records deadlines, signals, reads and other answers |
| `listening` | polls for news while the pass cannot suspend |
| `watches` | serves the wait hook |
| `gates`, `passage` | serve the gate hook: limits and holds |
| `withdrawals` | reports the exceptions that the worker retries |
| `activities` | the tasks in which steps and the starts of children run |
| `writer` | writes records and events, and keeps the journal in the store's order |
"""
