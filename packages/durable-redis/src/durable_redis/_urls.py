"""Reads a URL for redis-py, which skips what it does not understand.

No message repeats a part of the URL that could belong to a password. An error is raised outside the
`except` for that of a library, because even a suppressed context would keep its text.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from urllib.parse import SplitResult, unquote, unquote_plus, urlsplit

from durable_core.errors import Misconfigured
from durable_core.keys import check_url

logger = logging.getLogger("durable_redis")

ENCODE = (
    "percent-encode the password: write %40 for @, %2F for /, %3F for ?, %23 for #, %26 for &, "
    "%5B for [, %5D for ] and %25 for %"
)
_FALSE = ("false", "f", "no", "n", "off", "0")
# redis-py reads `off` as true in these
_PARSED_SWITCHES = ("socket_keepalive", "retry_on_timeout", "ssl_check_hostname")
# and any text in these, which are off by default
_UNPARSED_SWITCHES = ("decode_responses", "read_from_replicas", "ssl", "ssl_validate_ocsp")
_CERTIFICATES = {"cert_required": "required", "cert_optional": "optional", "cert_none": "none"}
_ADDRESS_AFTER_AT = re.compile(r"@[\w.:,\[\]-]*(?::\d+(?:[/?,]|$)|/\d+(?:[?&]|$))")


@dataclass(frozen=True, slots=True, repr=False)
class Url:
    """A URL in parts, each still percent-encoded. The login includes its `@`."""

    scheme: str
    login: str
    hosts: Sequence[str]
    path: str
    parameters: Sequence[str]

    def for_one_node(self) -> str:
        """Returns the URL of the first host, as redis-py takes it."""
        host = self.hosts[0] if self.hosts else ""
        query = "&".join(self.parameters)
        return (
            f"{self.scheme.partition('+')[0]}://{self.login}{host}{self.path}{query and '?'}{query}"
        )

    def addresses(self, default_port: int) -> list[tuple[str, int]]:
        """Returns the name and the port of each host."""
        split = (urlsplit(f"//{host}") for host in self.hosts)
        return [(one.hostname or "", one.port or default_port) for one in split]

    def name_to_show(self, index: int) -> str | None:
        """Returns the name of a parameter, unless that may be the rest of a password."""
        name = name_of(self.parameters[index])
        follows_password = any(map(_is_password, self.parameters[:index]))
        precedes_at = any("@" in one for one in self.parameters[index:])
        is_plain = re.fullmatch(r"[\w.-]{1,60}", name)
        return name if is_plain and not follows_password and not precedes_at else None


def read_url(text: str) -> Url:
    """Splits a normalized URL, and warns of any part that has no effect.

    Raises: `Misconfigured`.
    """
    check_url(text)
    parts = _split(text)
    if parts is None:
        raise Misconfigured(
            f"the URL cannot be read: {ENCODE}, and likewise any character that is not ASCII"
        )
    login, at, hosts = parts.netloc.rpartition("@")
    url = Url(
        parts.scheme,
        login + at,
        [host.strip() for host in hosts.split(",") if host.strip()],
        parts.path,
        [one for one in parts.query.split("&") if one],
    )
    _check_password_is_whole(url, parts.fragment)
    _check_hosts(url)
    _warn_of_unused(url, parts.fragment)
    translated = (_translate(one) for one in url.parameters)
    return replace(url, parameters=[one for one in translated if one])


def name_of(parameter: str) -> str:
    """Returns the name in `name=value`."""
    return unquote_plus(parameter.partition("=")[0])


def _split(text: str) -> SplitResult | None:
    """Gives `urlsplit` one host at a time: what it makes of brackets in a list varies by Python."""
    scheme, _, rest = text.partition("://")
    netloc = re.split(r"[/?#]", rest, maxsplit=1)[0]
    login, at, hosts = netloc.rpartition("@")
    with suppress(ValueError):
        parts = urlsplit(f"{scheme}://host{rest.removeprefix(netloc)}")._replace(netloc=netloc)
        (netloc + parts.query).encode()  # it may have a byte that is not UTF-8
        for host in hosts.split(","):
            urlsplit(f"//{host.strip()}")
            urlsplit(f"//{login}{at}{host.strip()}")
        return parts
    return None


def _check_password_is_whole(url: Url, fragment: str) -> None:
    """Refuses a URL in which a part of the password would be taken for something else."""
    query = "&".join(url.parameters)
    before_last_at = f"{url.login}{','.join(url.hosts)}{url.path}?{query}#{fragment}".rpartition(
        "@"
    )[0]
    is_skipped = any("@" in one.partition("=")[0] for one in url.parameters) or "@" in fragment
    has_later_address = _has_address(url) or _ADDRESS_AFTER_AT.search(query)
    if ":" in before_last_at and (is_skipped or has_later_address or _has_two_passwords(url)):
        raise Misconfigured(f"the password in the URL ends too early: {ENCODE}")
    values = [one.partition("=")[2] for one in url.parameters if not _is_password(one)]
    if "password=" in " ".join([*url.hosts, url.path, *values]).lower():
        raise Misconfigured(
            "password= in the URL is not a parameter of its own: write ? before the first "
            "parameter, and & before each other"
        )


def _has_two_passwords(url: Url) -> bool:
    """Returns whether `password=` has an `@`, and follows what looks like another password."""
    has_at = any("@" in one for one in url.parameters if name_of(one) == "password")
    return has_at and (":" in url.login or any(host.startswith(":") for host in url.hosts))


def _has_address(url: Url) -> bool:
    """Returns whether the path has an `@` that is followed by a URL's end of this scheme."""
    if url.scheme == "unix":  # the name of a socket may have one
        return "@/" in url.path
    if url.scheme.endswith("+sentinel"):  # and so may that of a primary
        return re.search(r"@[^@/]*(?::|/(?!\d*/?$))", url.path) is not None
    return "@" in url.path


def _check_hosts(url: Url) -> None:
    if len(url.hosts) > 1 and "+" not in url.scheme:
        raise Misconfigured(
            f"{url.scheme}:// takes one host: for several, write redis+sentinel:// or "
            f"redis+cluster://. If the comma is in the password, {ENCODE}"
        )
    if not all(map(_has_valid_port, url.hosts)):
        raise _BadPort(
            f"a port in the URL is not a valid number, or the password ends too early: {ENCODE}"
        )


class _BadPort(Misconfigured, ValueError):
    """Also a `ValueError`, as redis-py raises it."""


def _has_valid_port(host: str) -> bool:
    found = re.fullmatch(r"(?:\[[^\]]*\]|[^:\[\]]*)(?::(\d{0,5}))?", host, re.ASCII)
    return found is not None and int(found[1] or 0) <= 65_535


def _warn_of_unused(url: Url, fragment: str) -> None:
    """Only warns, because an application may have its workflows where such a URL leads."""
    if fragment:
        logger.warning("all after the # in the Redis URL is ignored: write %23 for # in a password")
    values: dict[str, str] = {}
    for index, parameter in enumerate(url.parameters):
        _, equals, value = parameter.partition("=")
        name = url.name_to_show(index) or "of a name that is not shown"
        if not equals:
            logger.warning("the parameter %s in the Redis URL has no value, and is ignored", name)
        elif value and values.setdefault(name_of(parameter), value) != value:
            logger.warning("the Redis URL repeats the parameter %s: only the first counts", name)
    if url.scheme != "unix":
        _warn_of_database(url, values.get("db"))
    elif url.hosts not in ([], ["localhost"]):
        logger.warning("the host in a unix:// URL is ignored: write unix:///path/to/redis.sock")
    if url.scheme == "redis+sentinel" and values.get("ssl", "false").lower() not in _FALSE:
        logger.warning("ssl= in a Sentinel URL is ignored: for TLS, write rediss+sentinel://")


def _warn_of_database(url: Url, in_query: str | None) -> None:
    in_path = unquote(url.path).strip("/")
    if url.scheme.endswith("+sentinel"):
        in_path = in_path.partition("/")[2]
    if not in_path or in_path == in_query:
        return
    if in_query is not None:
        logger.warning("the Redis URL has a database in its path and in db=: only db= counts")
    elif not in_path.isdecimal() and not url.scheme.endswith("+sentinel"):  # which is refused
        used = 0
        with suppress(ValueError):
            used = int(in_path.replace("/", ""))  # as redis-py does
        logger.warning(
            "the path of the Redis URL is not the number of a database, so the store uses database "
            "%d, which another deployment may share: write /%d to keep its workflows, and check "
            "for a variable that was not expanded",
            used,
            used,
        )


def _translate(parameter: str) -> str | None:
    """Returns a parameter as redis-py understands it, or `None` if it asks for the default."""
    name = name_of(parameter)
    value = unquote_plus(parameter.partition("=")[2]).lower().removeprefix("ssl.")
    if name == "ssl_cert_reqs" and value in _CERTIFICATES:  # as Celery spells them
        return f"{name}={_CERTIFICATES[value]}"
    if name in _PARSED_SWITCHES and value in _FALSE:
        return f"{name}=false"
    return None if name in _UNPARSED_SWITCHES and value in _FALSE else parameter


def _is_password(parameter: str) -> bool:
    return name_of(parameter).lower().endswith("password")
