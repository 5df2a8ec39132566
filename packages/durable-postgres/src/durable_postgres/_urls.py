"""Rewrites the URL that an application has for its own driver into one that libpq takes."""

import re
from dataclasses import replace
from urllib.parse import quote, unquote

from durable_core.backend.urls import StoreUrl, normalize
from durable_core.errors import Misconfigured
from durable_core.keys import check_url
from durable_postgres._url_checks import Parts, check_no_repeats, check_parts

_SSL_MODES = ("disable", "allow", "prefer", "require", "verify-ca", "verify-full")
_HOST_WITH_PORT = re.compile(r"([^:/,]+):(\d+)")


def for_libpq(url: StoreUrl) -> str:
    """Returns a URL as libpq takes it. Its other form, `host=… dbname=…`, stays as it is."""
    text = url if isinstance(url, str) else normalize(url)
    check_url(text)
    parts = Parts.of(normalize(text)) if re.match(r"[^=]*://", text) else None
    if parts is None:
        return text
    check_parts(parts)
    parts = replace(
        parts,
        login=parts.login.replace("?", "%3F"),  # so that the first `?` begins the query
        hosts=",".join(host.strip() for host in parts.hosts.split(",")),
    )
    # SQLAlchemy's setting for asyncpg, which says nothing about the server
    text, _ = take_parameter(parts.joined(), "prepared_statement_cache_size")
    text = _with_host_list(text)
    check_no_repeats(text)
    return _with_sslmode(text)


def take_parameter(url: str, name: str) -> tuple[str, str | None]:
    """Returns a URL without a parameter that libpq does not know, and that parameter's value."""
    rest, values = _take_all(url, name)
    return rest, values[-1] if values else None


def _take_all(url: str, name: str) -> tuple[str, list[str]]:
    address, _, query = url.partition("?")
    parameters = query.split("&")
    named = [one for one in parameters if one.startswith(f"{name}=")]
    if not named:
        return url, []
    others = "&".join(one for one in parameters if one not in named)
    rest = f"{address}?{others}" if others else address
    return rest, [one.removeprefix(f"{name}=") for one in named]


def _add_parameter(url: str, name: str, value: str) -> str:
    return f"{url}{'&' if '?' in url else '?'}{name}={quote(value, safe=',')}"


def _with_sslmode(url: str) -> str:
    """Turns asyncpg's `ssl=` into `sslmode=`."""
    rest, given = take_parameter(url, "ssl")
    if given is None:
        return url
    rest, other = take_parameter(rest, "sslmode")
    mode = unquote(given).replace("_", "-")
    if mode == "true":  # JDBC's spelling, with which libpq would undo an earlier, stricter mode
        mode = other if other in ("verify-ca", "verify-full") else "require"
    if mode not in _SSL_MODES:
        raise Misconfigured(f"ssl= in the URL must be one of {', '.join(_SSL_MODES)}")
    if other not in (None, mode):
        raise Misconfigured("the URL has ssl= and sslmode=, and they differ: keep one")
    return _add_parameter(rest, "sslmode", mode)


def _with_host_list(url: str) -> str:
    """Turns SQLAlchemy's `host=one:5432&host=two:5433` into a list of hosts and one of ports."""
    rest, given = _take_all(url, "host")
    addresses = [unquote(one) for one in given]
    found = [_HOST_WITH_PORT.fullmatch(one) for one in addresses]
    if not any(found):
        # libpq uses only the last `host=`. If the URL asks for a kind of server, all the hosts are
        # meant, so they are joined.
        _, wanted = take_parameter(rest, "target_session_attrs")
        is_choice = len(addresses) > 1 and wanted not in (None, "any")
        return _add_parameter(rest, "host", ",".join(addresses)) if is_choice else url
    hosts = [one[1] if one else whole for one, whole in zip(found, addresses, strict=True)]
    ports = [one[2] if one else "" for one in found]
    return _add_parameter(_add_parameter(rest, "host", ",".join(hosts)), "port", ",".join(ports))
