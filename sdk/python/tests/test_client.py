"""Retries, pages and streams, in both clients."""

import asyncio
import json
import socket

import pytest

from escapement import ApiError, AsyncClient, Client, Unreachable, paginate, paginate_async


@pytest.fixture(params=["blocking", "asyncio"])
def call(request):
    def blocking(name, *arguments, **options):
        with Client(token="test", **options) as client:
            return getattr(client, name)(*arguments)

    async def awaiting(name, *arguments, **options):
        async with AsyncClient(token="test", **options) as client:
            return await getattr(client, name)(*arguments)

    return blocking if request.param == "blocking" else lambda *args, **options: asyncio.run(awaiting(*args, **options))


def test_a_write_is_repeated_under_the_same_key(call, server):
    server.responses += [None, (502, "bad gateway"), (202, {"id": "1"})]
    assert call("run_task", "id", address=server.url) == {"id": "1"}
    keys = [headers["Idempotency-Key"] for headers, _ in server.requests.queue]
    assert keys[0] and keys == keys[:1] * 3


def test_a_write_without_a_key_is_repeated_only_if_it_had_no_effect(call, server):
    server.responses += [(503, {"code": "no_leader", "detail": ""}), None]
    with pytest.raises(Unreachable):
        call("rotate_ping_key", address=server.url)
    assert server.requests.qsize() == 2


def test_an_uploaded_file_is_the_value_of_a_parameter(client):
    action = {"type": "builtin", "operation": "noop"}
    task = client.create_task({"name": "upload", "parameters": {"orders": {"type": "file"}}, "action": action})
    orders = client.upload_file(task["id"], b"\0\xff\n", filename="orders.bin")
    assert (orders["name"], orders["bytes"]) == ("orders.bin", 3)
    assert client.run_task(task["id"], {"parameters": {"orders": orders}})["parameters"]["orders"]["bytes"] == 3


def test_a_node_that_hangs_is_skipped(call, server):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        addresses = [f"http://127.0.0.1:{silent.getsockname()[1]}", server.url]
        assert call("run_task", "id", address=addresses, timeout=0.2) == {}


def test_retries_end(call, server):
    server.responses += [(503, {"code": "busy", "detail": ""})] * 10
    with pytest.raises(ApiError, match="busy"):
        call("run_task", "id", address=server.url, retry_for=0.1)


def test_a_token_file_is_read_again(server, tmp_path):
    with Client(address=server.url, token_file=tmp_path / "token") as client:
        for token in ("old", "new"):
            (tmp_path / "token").write_text(f"{token}\n")
            client.request("POST", "/ping/key", b"done")
            headers, body = server.requests.get_nowait()
            assert (headers["Authorization"], body) == (f"Bearer {token}", b"done")


def test_both_clients_read_pages_and_streams(client):
    definition = {"trigger": {"type": "manual"}, "action": {"type": "queue", "queue": "q"}, "labels": {"paged": "yes"}}
    ids = sorted(client.create_task({"name": name, **definition})["id"] for name in "abc")
    execution = client.cancel_execution(client.run_task(ids[1])["id"])
    assert [event["event"] for event in client.follow_execution_logs(execution["id"])] == ["end"]
    assert [task["id"] for task in paginate(client.list_tasks, label="paged=yes", limit=2)] == ids
    events = list(client.stream_events(task=ids[0], after=0, follow=False))
    assert json.loads(events[0]["data"])["type"] == "TaskCreated"

    async def main():
        async with AsyncClient() as other:
            assert [task["id"] async for task in paginate_async(other.list_tasks, label="paged=yes", limit=2)] == ids
            assert [event async for event in other.stream_events(task=ids[0], after=0, follow=False)] == events

    asyncio.run(main())
