"""An nginx on this machine that ends TLS in front of a server, with a throwaway certificate."""

import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

from durable_conformance.servers import free_port

NGINX = shutil.which("nginx") or shutil.which("/usr/sbin/nginx")
MISSING = "" if NGINX and shutil.which("openssl") else "no proxy: apt-get install nginx openssl"

_CONFIGURATION = """
daemon off;
master_process off;
pid nginx.pid;
events {{}}
http {{
    access_log off;
    client_body_temp_path body;
    proxy_temp_path proxy;
    fastcgi_temp_path fastcgi;
    uwsgi_temp_path uwsgi;
    scgi_temp_path scgi;
    server {{
        listen 127.0.0.1:{port} ssl;
        ssl_certificate certificate.pem;
        ssl_certificate_key key.pem;
        location {path}/ {{
            proxy_pass http://127.0.0.1:{upstream};
            proxy_set_header Host $http_host;
            proxy_set_header X-Forwarded-For $remote_addr;
            proxy_set_header X-Forwarded-Proto $scheme;
        }}
    }}
}}
"""
_MAKE_CERTIFICATE = (
    *("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1"),
    *("-nodes", "-days", "1", "-subj", "/CN=127.0.0.1"),
    *("-keyout", "key.pem", "-out", "certificate.pem"),
)


@contextmanager
def tls_proxy(upstream: int, path: str) -> Generator[str]:
    """Yields the URL of `path`. Only what lies below that reaches the port `upstream`."""
    assert NGINX is not None, MISSING
    with tempfile.TemporaryDirectory(prefix="nginx-") as folder:
        subprocess.run(_MAKE_CERTIFICATE, cwd=folder, check=True, capture_output=True)
        port = free_port()
        configuration = _CONFIGURATION.format(port=port, path=path, upstream=upstream)
        Path(folder, "nginx.conf").write_text(configuration)
        with subprocess.Popen([NGINX, "-p", folder, "-c", "nginx.conf", "-e", "stderr"]) as nginx:
            try:
                _wait_until_it_listens(nginx, port)
                yield f"https://127.0.0.1:{port}{path}"
            finally:
                nginx.kill()


def _wait_until_it_listens(nginx: subprocess.Popen[bytes], port: int) -> None:
    until = time.monotonic() + 60
    while True:
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return
        assert nginx.poll() is None, "nginx has ended"
        assert time.monotonic() < until, "nginx does not listen"
        time.sleep(0.01)
