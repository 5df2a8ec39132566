"""`python -m durable_redis`: the CLI that migrates a namespace."""

import sys

from durable_redis._compat.command import main

if __name__ == "__main__":
    sys.exit(main())
