"""`--health`: the command answers liveness and readiness probes over HTTP.

| module | job |
| --- | --- |
| `address` | reads the flag's value, and listens there |
| `pulse` | reports from a worker's event loop that it turns, and whether the worker serves |
| `state` | what the latest report means for a probe |
| `server` | answers from a thread, so that it needs neither the event loop nor the store |

With a supervisor, only the supervisor listens, and the processes send it their pulses.

The command is alive unless an event loop has stopped turning, whatever the state of the store. It
is ready once all its workers have been able to take work, for as long as they serve, and never
during a shutdown.
"""
