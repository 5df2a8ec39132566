"""Decides which changes a person has to confirm. The CLI and the web console only render that.

A change is confirmed if it overrides a refusal, drops work, or cannot be undone. Starting a run,
sending a signal, a plain retry and a pause are none of these: they add to what the application
does by itself.

| Module | Has |
| --- | --- |
| `confirmation` | what a person is shown before such a change |
| `endings` | cancellations, withdrawals and deletions |
| `overrides` | retries, forced ones, forks and supplied results |
| `many` | the actions on all runs that match a filter |
| `schedules` | triggers and the stop of a backfill |
"""
