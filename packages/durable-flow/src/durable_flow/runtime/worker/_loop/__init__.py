"""One run of a worker: asks the store for due workflows, and starts a turn for each.

| module | job |
| --- | --- |
| `loop` | takes and renews turns, from the start to the shutdown |
| `startup` | the checks when a worker starts |
| `queues`, `shared_slots` | what a worker has for each queue, and how queues share the slots |
| `burst` | takes the turns of a worker that ends when nothing is due |
| `routing` | finds the function for an id, and postpones what cannot run here |
| `announcements` | tells the store what the worker serves |
| `outage` | notices that the store is unavailable, and that it is back |
"""
