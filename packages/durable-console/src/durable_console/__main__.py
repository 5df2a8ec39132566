"""`python -m durable_console` is the `durable` command."""

from durable_console._cli import main

main(prog_name="durable")
