"""`python -m examples.django_shop` migrates, then runs a worker and the development server.

With arguments it is the project's `manage.py`.
"""

import os
import subprocess
import sys

from django.core.management import execute_from_command_line as manage

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "examples.django_shop.settings")
if sys.argv[1:]:
    manage(sys.argv)
else:
    manage(["manage.py", "migrate"])
    command = [sys.executable, "-m", "examples.django_shop", "durable_worker"]
    with subprocess.Popen(command) as worker:
        try:
            manage(["manage.py", "runserver", "--noreload", os.environ.get("PORT", "8000")])
        finally:
            worker.terminate()
