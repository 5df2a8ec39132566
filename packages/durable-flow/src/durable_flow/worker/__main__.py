"""Runs the worker command for `python -m durable_flow.worker`."""

import sys

from durable_flow.worker import main

if __name__ == "__main__":
    sys.exit(main())
