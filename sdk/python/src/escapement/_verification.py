"""Verifies requests that come from a cluster: ID tokens of HTTP calls, and signatures of notifications."""

import base64
import hmac
import json
import math
import threading
import time
from collections.abc import Iterable, Sequence
from typing import Any, Protocol, TypedDict, cast

from ._client import Client
from ._connection import ConnectionOptions
from ._errors import EscapementError, Unreachable, VerificationError
from ._task import in_thread

KEYS_AGE_SECONDS_MAX = 300
# Tokens with unknown key ids must not cause a request each.
KEYS_FETCH_SECONDS_MIN = 5
ALGORITHMS = ["EdDSA", "ES256", "ES384", "RS256", "RS384", "RS512", "PS256", "PS384", "PS512"]


class IdTokenClaims(TypedDict):
    iss: str
    aud: str
    sub: str
    iat: int
    exp: int
    jti: str
    tenant: str
    task_id: str
    execution_id: str
    fencing_token: int
    requested_by: str | None
    permissions: list[str] | None


class IdTokenVerifier:
    """Verifies `{{id_token:AUDIENCE}}`. Keep one instance: it caches the keys. Needs the extra `jwt`.

    `issuer` is the `public_url` of every node. `tenant` is required, because any tenant can choose any audience.
    """

    def __init__(
        self, *, issuer: str | Sequence[str], audience: str, tenant: str, leeway: float = 30, ca_file: str | None = None
    ) -> None:
        options: ConnectionOptions = {"address": issuer, "token": "", "timeout": 3, "retry_for": 5}
        if ca_file is not None:
            options["ca_file"] = ca_file
        self._client = Client(**options)
        self._audience = audience
        self._tenant = tenant
        self._leeway = leeway
        self._lock = threading.Lock()
        self._keys: dict[str | None, Any] = {}
        self._fetched_at = self._tried_at = -math.inf

    def verify(self, token: str | None) -> IdTokenClaims:
        """Returns the claims of a token, or of an `Authorization` header with one.

        Raises `VerificationError` if it is not valid, and `Unreachable` if the keys cannot be fetched.
        """
        try:
            import jwt
        except ImportError as error:
            raise ImportError("verifying ID tokens needs the extra jwt: pip install 'PyJWT[crypto]'") from error
        if not token or not token.isascii():
            raise VerificationError("the ID token is missing or malformed")
        token = token[7:] if token.lower().startswith("bearer ") else token
        try:
            key = jwt.PyJWK(self._key(jwt.get_unverified_header(token).get("kid")))
            claims = jwt.decode(
                token,
                key,
                ALGORITHMS,
                options={"require": ["exp", "iss", "tenant", "execution_id", "fencing_token"]},
                audience=self._audience,
                leeway=self._leeway,
            )
        except jwt.PyJWTError as error:
            raise VerificationError(f"the ID token is not valid: {error}") from error
        if str(claims["iss"]).rstrip("/") not in self._client._connection.addresses:
            raise VerificationError(f"the ID token is from another issuer: {claims['iss']}")
        if claims["tenant"] != self._tenant:
            raise VerificationError(f"the ID token is from another tenant: {claims['tenant']}")
        return cast(IdTokenClaims, claims)

    verify_async = in_thread(verify)

    def _key(self, key_id: str | None) -> Any:
        with self._lock:
            now = time.monotonic()
            if key_id in self._keys and now - self._fetched_at < KEYS_AGE_SECONDS_MAX:
                return self._keys[key_id]
            if now - self._tried_at >= KEYS_FETCH_SECONDS_MIN:
                try:
                    self._keys = {key.get("kid"): key for key in self._client.get_key_set()["keys"]}
                except EscapementError as error:
                    self._tried_at = time.monotonic()
                    raise Unreachable(f"cannot fetch the issuer's keys: {error}") from error
                self._fetched_at = self._tried_at = time.monotonic()
            if self._fetched_at < self._tried_at:
                raise Unreachable("cannot fetch the issuer's keys")
            if key_id not in self._keys:
                raise VerificationError("the ID token is signed with an unknown key")
            return self._keys[key_id]


class Headers(Protocol):
    def items(self) -> Iterable[tuple[str, str]]: ...


def verify_notification(body: bytes, headers: Headers, secret: str, *, tolerance: float = 300) -> dict[str, Any]:
    """Returns the CloudEvent of a webhook notification, given the request's unparsed body.

    Raises `VerificationError` if the signature is wrong, or its time is off by more than `tolerance` seconds.
    """
    key = _signing_key(secret)
    if not key:
        raise ValueError("secret is empty")
    found = {name.lower(): value.encode(errors="replace") for name, value in headers.items()}
    try:
        message_id, timestamp, signatures = (found[f"webhook-{name}"] for name in ("id", "timestamp", "signature"))
    except KeyError as error:
        raise VerificationError(f"the header {error} is missing") from None
    signed = b".".join((message_id, timestamp, body))
    expected = b"v1," + base64.b64encode(hmac.digest(key, signed, "sha256"))
    if not any(hmac.compare_digest(expected, signature) for signature in signatures.split()):
        raise VerificationError("webhook-signature does not match")
    if not timestamp.isdigit() or abs(time.time() - float(timestamp)) > tolerance:
        raise VerificationError(f"webhook-timestamp is not within {tolerance} s of this machine's clock")
    return cast(dict[str, Any], json.loads(body))


def _signing_key(secret: str) -> bytes:
    """Like the node: Base64 is decoded, with or without padding, and other text is used as it is."""
    coded = secret.removeprefix("whsec_")
    padding = "=" * (-len(coded) % 4)
    try:
        decoded = base64.b64decode(coded + padding, validate=True)
    except ValueError:
        return secret.encode()
    return decoded if base64.b64encode(decoded).decode() == coded + padding else secret.encode()
