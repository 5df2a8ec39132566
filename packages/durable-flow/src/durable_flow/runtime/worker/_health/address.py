"""The address of `--health`."""

import re
import socket
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address
from typing import Self

from durable_core.errors import Misconfigured

_FORM = re.compile(r"((\[(?P<ipv6>.+)\]|(?P<ipv4>[^:]+)):)?(?P<port>[0-9]{1,5})")
_LOOPBACK = IPv4Address("127.0.0.1")
_MAX_PORT = 65535


@dataclass(frozen=True, slots=True)
class Address:
    """Where the probe listens."""

    host: IPv4Address | IPv6Address
    port: int

    @classmethod
    def parse(cls, given: int | str) -> Self:
        """Parses `PORT` or `HOST:PORT`, and raises `Misconfigured` for anything else."""
        refusal = Misconfigured(
            f"--health takes a port from 1 to {_MAX_PORT}, alone or after an IP address, and not "
            f"{given!r}: write 8080 for this machine only, or 0.0.0.0:8080 or [::]:8080 for others"
        )
        parts = _FORM.fullmatch(str(given))
        if parts is None or not 1 <= int(parts["port"]) <= _MAX_PORT:
            raise refusal
        try:
            return cls(_parse_host(parts["ipv4"], parts["ipv6"]), int(parts["port"]))
        except ValueError:
            raise refusal from None

    def __str__(self) -> str:
        host = f"[{self.host}]" if self.host.version == 6 else self.host
        return f"{host}:{self.port}"

    def listen(self) -> socket.socket:
        """Returns a listening socket. Raises: `Misconfigured`."""
        is_ipv6 = self.host.version == 6
        try:
            return socket.create_server(
                (str(self.host), self.port),
                family=socket.AF_INET6 if is_ipv6 else socket.AF_INET,
                dualstack_ipv6=is_ipv6 and self.host.is_unspecified and socket.has_dualstack_ipv6(),
            )
        except OSError as error:
            reason = str(error.strerror).partition(" (while")[0]  # the rest repeats the address
            raise Misconfigured(
                f"--health cannot listen on {self} ({reason}): choose a free port, on an address "
                "of this machine"
            ) from error


def _parse_host(ipv4: str | None, ipv6: str | None) -> IPv4Address | IPv6Address:
    if ipv6 is not None:
        return IPv6Address(ipv6)
    return _LOOPBACK if ipv4 in (None, "localhost") else IPv4Address(ipv4)
