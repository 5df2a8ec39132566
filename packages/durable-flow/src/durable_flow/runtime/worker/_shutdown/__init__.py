"""How a worker stops: on a signal, and in spite of steps that do not end.

The loop that goes through the stages of a shutdown is in `_loop.loop`.

| module | job |
| --- | --- |
| `drain` | which steps still begin during a graceful shutdown |
| `os_signals` | installs the handlers of signals, and resets them in a fork |
| `stop_signals` | which signals stop the worker command |
| `late_signals` | ignores a repeated signal while the command ends |
| `interrupted_attempts` | runs an attempt again that the signal may have caused to fail |
| `running` | the steps that a shutdown waits for, or that stall the worker |
| `left_threads` | tracks the threads that async steps leave behind |
| `hung_threads`, `restart`, `exit` | ends the process although such a thread or a step hangs |
"""
