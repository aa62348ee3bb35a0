"""Nodes of other releases, played by a scripted server."""

import asyncio

import pytest

from escapement import ApiError, AsyncClient, Client

UNCONFIRMED = (200, {}, "x-correlation-id")
CONFIRMED = (*UNCONFIRMED, "x-escapement-members")
NO_ROUTE = (404, {"code": "not_found", "detail": "no such route"}, "x-correlation-id")


def description(version):
    return 200, {"info": {"version": version}}


@pytest.mark.parametrize(("method", "response"), [("GET", UNCONFIRMED), ("POST", NO_ROUTE)])
def test_an_older_node_is_named_with_its_version_and_the_remedy(server, method, response):
    async def request_async():
        async with AsyncClient(address=server.url, token="t") as client:
            await client.request(method, "/api/x")

    with Client(address=server.url, token="t") as client:
        for request in (lambda: client.request(method, "/api/x"), lambda: asyncio.run(request_async())):
            server.responses += [response, description("0.4.0")]
            with pytest.raises(ApiError, match=r"node_too_old: .* runs release 0\.4\.0.*upgrade the cluster"):
                request()


@pytest.mark.parametrize("first", [[CONFIRMED], [UNCONFIRMED, description("0.10.0")], [UNCONFIRMED, NO_ROUTE]])
def test_a_version_is_requested_only_in_doubt_and_only_once(server, first):
    server.responses += [*first, NO_ROUTE]
    with Client(address=server.url, token="t") as client:
        client.request("GET", "/api/x")
        with pytest.raises(ApiError, match="not_found"):
            client.request("GET", "/api/x")
    assert server.requests.qsize() == len(first) + 1
    assert "x-escapement-members" in server.requests.get()[0]


def test_a_write_that_an_older_node_has_accepted_is_no_failure(server):
    server.responses += [UNCONFIRMED, description("0.4.0")]
    with Client(address=server.url, token="t") as client:
        assert client.request("POST", "/api/x") == "{}"
