"""For a store's own command line, such as `python -m durable_sqlite`."""

import argparse
import re
from typing import NoReturn

# The match extends to the end of the message, because a password may contain spaces.
_FROM_CREDENTIALS = re.compile(r"\S*(://|@|password).*", re.IGNORECASE | re.DOTALL)


class CommandParser(argparse.ArgumentParser):
    """An `ArgumentParser` whose errors do not repeat a URL or a password that was typed."""

    def error(self, message: str) -> NoReturn:
        """Prints the usage, and the message up to any URL or password, and exits with 2."""
        super().error(_FROM_CREDENTIALS.sub("(hidden, as it may contain a password)", message))
