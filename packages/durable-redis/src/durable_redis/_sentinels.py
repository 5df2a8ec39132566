"""The sentinels of a `redis+sentinel://` URL, with credentials and TLS of their own."""

from __future__ import annotations

from collections.abc import Mapping
from typing import cast

from redis.asyncio import Redis
from redis.asyncio.retry import Retry
from redis.asyncio.sentinel import MasterNotFoundError, Sentinel
from redis.backoff import NoBackoff
from redis.exceptions import AuthenticationError, RedisError

from durable_core.errors import Misconfigured

_PREFIX = "sentinel_"
_OPTIONS = ("username", "password", "ssl")
_BOOLEANS = {"true": True, "yes": True, "1": True, "false": False, "no": False, "0": False}


class Sentinels(Sentinel):
    """A Sentinel client whose errors name the URL option to fix."""

    async def discover_master(self, service_name: str) -> tuple[str, int]:
        """Returns the address of the primary.

        Raises: `AuthenticationError` if all sentinels refuse the credentials.
        """
        try:
            return cast("tuple[str, int]", await super().discover_master(service_name))
        except MasterNotFoundError as missing:
            errors = [await _error_of(sentinel) for sentinel in self.sentinels]
            if None in errors:
                raise
            if all(isinstance(error, AuthenticationError) for error in errors):
                raise AuthenticationError(
                    f"the sentinels refuse the credentials ({errors[0]}): put theirs into the URL "
                    "as ?sentinel_password= and sentinel_username="
                ) from None
            raise MasterNotFoundError(
                f"no sentinel answers for {service_name!r} ({errors[0]}). If they accept only "
                "TLS, add ?sentinel_ssl=true to the URL"
            ) from missing


async def _error_of(sentinel: Redis) -> RedisError | None:
    try:
        await sentinel.execute_command("PING")  # type: ignore[no-untyped-call] # pyright: ignore[reportUnknownMemberType]
    except RedisError as error:
        return error
    return None


def options_of_sentinels(options: Mapping[str, object]) -> dict[str, object]:
    """Returns the options of a URL that are for the sentinels, by redis-py's names.

    They share the `socket_…` options with the primary and, with TLS, the `ssl_…` ones.

    Raises: `Misconfigured`.
    """
    own = {
        name.removeprefix(_PREFIX): value
        for name, value in options.items()
        if name.startswith(_PREFIX)
    }
    if unknown := sorted(own.keys() - _OPTIONS):
        known = ", ".join(_PREFIX + name for name in _OPTIONS)
        raise Misconfigured(f"the URL's option {_PREFIX}{unknown[0]} is not one of {known}")
    has_tls = _BOOLEANS.get(str(own.get("ssl", "false")).lower())
    if has_tls is None:
        raise Misconfigured(f"sentinel_ssl must be true or false, not {own['ssl']!r}")
    shared = ("socket_", "ssl_") if has_tls else ("socket_",)
    inherited = {name: value for name, value in options.items() if name.startswith(shared)}
    no_retry = Retry(NoBackoff(), 0)  # the next sentinel is tried, and the store retries
    return {**inherited, **own, "ssl": has_tls, "retry": no_retry}


def options_of_primary(options: Mapping[str, object], *, has_tls: bool) -> dict[str, object]:
    """Returns the options of a URL that are for the primary."""
    others = (_PREFIX,) if has_tls else (_PREFIX, "ssl_")
    return {name: value for name, value in options.items() if not name.startswith(others)}
