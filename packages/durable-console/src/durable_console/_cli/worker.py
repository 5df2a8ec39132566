"""`durable worker`: forwards to `python -m durable_flow.worker`."""

import click


@click.command(add_help_option=False, context_settings={"ignore_unknown_options": True})
@click.argument("arguments", metavar="MODULE[:ATTRIBUTE]...", nargs=-1, type=click.UNPROCESSED)
def worker(arguments: tuple[str, ...]) -> None:
    """Run workflows until Ctrl+C or SIGTERM.

    `durable worker shop.flows --concurrency 20`. `durable worker --help` lists its options."""
    from durable_flow.worker import main  # the other commands start faster without the engine

    raise click.exceptions.Exit(main(arguments, prog="durable worker"))
