"""The tools that cases are written with: registration, context, assertions and subprocesses."""
