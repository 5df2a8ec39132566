"""What a worker keeps in memory from one turn of a workflow to the next.

| module | job |
| --- | --- |
| `cache` | the waiting workflows |
| `affinity` | asks the store to deliver a cached workflow to this worker again |
| `backlogs` | unread messages |
"""
