"""An explicit `--log-level` applies under the logging of the application."""

import argparse
import logging

import pytest

from durable_flow.runtime.events import log
from durable_flow.worker import add_arguments
from durable_flow.worker._logging import configure_logging


@pytest.mark.parametrize("handler_level", [logging.NOTSET, logging.WARNING])
@pytest.mark.parametrize(
    ("flags", "printed"),
    [([], ["slow"]), (["--log-level", "INFO"], ["began", "slow"]), (["-l", "error"], [])],
)
def test_only_an_explicit_level_overrides_the_application(capsys, handler_level, flags, printed):
    parser = argparse.ArgumentParser()
    add_arguments(parser)
    handler = logging.StreamHandler()
    handler.setLevel(handler_level)
    with pytest.MonkeyPatch.context() as patch:
        for logger, handlers in (logging.root, [handler]), (log, []):
            patch.setattr(logger, "handlers", handlers)
            patch.setattr(logger, "level", logging.WARNING)
        configure_logging(parser.parse_args(["shop", *flags]).log_level, source="")
        log.setLevel(log.level)  # which clears what the loggers have cached
        log.info("began")
        log.warning("slow")
    log.setLevel(log.level)
    assert [line.split()[-1] for line in capsys.readouterr().err.splitlines()] == printed
