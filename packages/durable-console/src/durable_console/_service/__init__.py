"""What the CLI and the web console share. It imports neither click nor Starlette."""
