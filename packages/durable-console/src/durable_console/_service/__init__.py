"""What the CLI and the web pages share. It imports neither click nor Starlette."""
