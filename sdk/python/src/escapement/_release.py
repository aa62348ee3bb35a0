"""Recognizes a node that is older than the oldest release with which this SDK works.

Since 0.5.0, a node echoes `MEMBERS_HEADER` in a successful response to an authenticated request, so the normal path
needs no further request. If a node omits the header, or refuses a request as unknown or invalid before it has sent the
header, its OpenAPI description has its version. Reading that needs no permission.
"""

import httpx

from ._errors import ApiError

OLDEST_RELEASE = (0, 5)
MEMBERS_HEADER = "x-escapement-members"
# Nodes of all releases send this header, and the error page of a proxy does not.
NODE_HEADER = "x-correlation-id"


class ReleaseCheck:
    """Remembers the nodes that have passed. An older node is checked again, because it may have been upgraded."""

    def __init__(self) -> None:
        self.passed: set[str] = set()

    def request(self, address: str, response: httpx.Response) -> httpx.Request | None:
        """Returns the request for the node's version, if the response leaves it in doubt."""
        if MEMBERS_HEADER in response.headers:
            self.passed.add(address)
        sent = response.request
        if address in self.passed or NODE_HEADER not in response.headers or "/api/" not in sent.url.path:
            return None

        # A write that has taken effect is never reported as a failure.
        may_be_affected = sent.method == "GET" if response.is_success else response.status_code in (400, 404, 405, 422)
        return httpx.Request("GET", f"{address}/openapi.json", extensions=sent.extensions) if may_be_affected else None

    def check(self, address: str, description: httpx.Response) -> None:
        """Raises `ApiError` if the node is too old. A node whose version cannot be read passes."""
        try:
            version = str(description.json()["info"]["version"])
            is_older = tuple(map(int, version.split(".")[:2])) < OLDEST_RELEASE
        except (ValueError, KeyError, TypeError):
            is_older = False

        if is_older:
            major, minor = OLDEST_RELEASE
            detail = (
                f"{address} runs release {version}, but this SDK needs {major}.{minor}.0 or later: "
                f"upgrade the cluster, or use the SDK of release {version}"
            )
            raise ApiError(501, {"code": "node_too_old", "detail": detail})
        self.passed.add(address)
