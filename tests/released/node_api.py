"""The requests with which `released.py` and the modules of the formats fill and query a node."""
import http.client
import json
import time
from collections.abc import Callable, Container
from typing import Any

Json = dict[str, Any]
NOOP = {"type": "builtin", "operation": "noop"}
FINAL = {"succeeded", "failed", "cancelled", "timed_out", "lost", "skipped"}
FAR_FUTURE = "2099-01-01T00:00:00Z"


class Api:
    """One node, asked as an administrator."""

    def __init__(self, port: int, token: str) -> None:
        self.port, self.token = port, token

    def ask(self, method: str, path: str, body: object = None, wanted: Container[int] = range(200, 300)) -> Any:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        connection.request(method, path, None if body is None else json.dumps(body), headers)
        answer = connection.getresponse()
        text = answer.read().decode()
        if answer.status not in wanted:
            raise SystemExit(f"{method} {path}: {answer.status} {text[:300]}")
        return json.loads(text) if text else None

    def all(self, path: str) -> list[Json]:
        items: list[Json] = []
        cursor = None
        while True:
            page = self.ask("GET", f"{path}?limit=500" + (f"&cursor={cursor}" if cursor else ""))
            items += page["items"]
            cursor = page.get("next_cursor")
            if not cursor:
                return items


def create_task(api: Api, name: str, **fields: object) -> str:
    """Returns the path of the new task."""
    task = api.ask("POST", "/api/scheduled-tasks/", {"name": name, "trigger": {"type": "manual"}, **fields})
    return f"/api/scheduled-tasks/{task['id']}"


def wait_for(api: Api, path: str, is_reached: Callable[[Json], object]) -> Json:
    deadline = time.monotonic() + 60
    while not is_reached(response := api.ask("GET", path)):
        if time.monotonic() > deadline:
            raise SystemExit(f"{path} is not as expected within 60 s: {response}")
        time.sleep(0.1)
    return dict(response)


def run_task(api: Api, task: str, wanted: str = "succeeded", **start: object) -> Json:
    started = api.ask("POST", f"{task}/run", start)
    ended = wait_for(api, f"/api/executions/{started['id']}", lambda one: one["status"] in FINAL)
    if ended["status"] != wanted:
        raise SystemExit(f"{ended['task_name']} is {ended['status']} instead of {wanted}: {ended['error']}")
    return ended


def script(text: str, **fields: object) -> Json:
    return {"script": text, "interpreter": ["/bin/sh", "-e"], **fields}
