"""The files, spare nodes and other variables that scenarios use."""

import json
import secrets
import shutil
import signal
import threading
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from node import Launcher, Member, Node


@dataclass
class Site:
    """A running copy of a seeded node."""

    launcher: Launcher
    node: Node
    size: int
    seeded: Path
    directory: Path


class Destination(BaseHTTPRequestHandler):
    """A webhook that accepts messages at `/accept`, and refuses all others permanently. GET returns the last one."""

    last = b""

    def do_POST(self) -> None:
        Destination.last = self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200 if self.path == "/accept" else 400)
        self.end_headers()

    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(Destination.last)

    def log_message(self, format: str, *args: object) -> None:
        pass


def write_inputs(directory: Path, size: int) -> None:
    """Writes the files that commands read. Those with a list have a quarter as many entries as the node has tasks."""
    numbers = range(size // 4)
    jobs = [(f"file-{n}", f"{n % 60} {n % 24} 1 1 *", f"/usr/bin/true {n}") for n in numbers]
    scripts = [
        {"name": name, "labels": {"from": "file"}, "trigger": {"type": "cron", "expression": cron},
         "script": f'for day in 1 2; do\n  echo "$day" | {command}\ndone\n'}
        for name, cron, command in jobs
    ]
    cron_jobs = [
        {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": name}, "spec": {
            "schedule": cron, "jobTemplate": {"spec": {"template": {"spec": {
                "containers": [{"name": "job", "image": "busybox", "command": command.split()}]}}}}}}
        for name, cron, command in jobs
    ]
    dkron = [{"name": name, "schedule": f"0 {cron}", "executor": "shell", "executor_config": {"command": command}}
             for name, cron, command in jobs]
    vector = {"expr": "0 2 * * *", "tz": "UTC", "from": "2026-03-28T00:00:00Z", "next": ["2026-03-28T02:00:00Z"]}
    files = {
        "scripts.json": json.dumps({"tasks": scripts}),
        "none.json": '{"tasks": []}',
        "one.json": '{"name": "one", "script": "echo one"}',
        "nightly.yaml": "name: nightly\nscript: 'true'\ntrigger: {type: cron, expression: '0 3 * * *'}\n",
        "calendar.json": '{"days": ["12-25"]}',
        "secret.txt": "correct horse battery staple",
        "crontab": "".join(f"{cron} {command}\n" for _, cron, command in jobs),
        "cronjobs.yaml": "\n---\n".join(map(json.dumps, cron_jobs)),
        "dkron.json": json.dumps(dkron),
        "vectors.jsonl": f"{json.dumps(vector)}\n" * len(numbers),
        "tests.txt": "".join(f"tests/test_{n}.py\n" for n in numbers),
    }
    for name, _, command in jobs[: len(jobs) // 10]:
        files[f"units/{name}.timer"] = "[Timer]\nOnCalendar=daily\n"
        files[f"units/{name}.service"] = f"[Service]\nType=oneshot\nExecStart={command}\n"

    (directory / "units").mkdir()
    for name, content in files.items():
        (directory / name).write_text(content)


class Variables(dict[str, str]):
    """The variables of one repetition of a scenario. A method `make_NAME` creates `$NAME` when it is first used."""

    second: Node

    def __init__(self, site: Site, stack: ExitStack) -> None:
        self.site = site
        self.stack = stack
        self.shards: dict[str, Member] = {}
        new = f"new-{secrets.token_hex(4)}"
        self.scratch = site.directory / new
        self.scratch.mkdir()
        stack.callback(shutil.rmtree, self.scratch)

        now = datetime.now(UTC)
        days = {"month_ago": -30, "week_ago": -7, "yesterday": -1, "today": 0, "next_week": 7}
        dates = {name: str((now + timedelta(days=offset)).date()) for name, offset in days.items()}
        super().__init__(json.loads((site.seeded / "names.json").read_text()) | dates)
        self.update(new=new, scratch=str(self.scratch), keys=str(site.launcher.keys), digest=secrets.token_hex(32))
        self.update(now=now.strftime("%FT%TZ"), config=str(site.node.member.data.with_suffix(".toml")), crlf="\r\n")

    def __missing__(self, name: str) -> str:
        make: Callable[[], str] = getattr(self, f"make_{name}")
        self[name] = make()
        return self[name]

    def make_token(self) -> str:
        return self.site.launcher.mint()

    def make_free_address(self) -> str:
        return next(self.site.launcher.addresses)

    def make_soon(self) -> str:
        return (datetime.now(UTC) + timedelta(milliseconds=100)).isoformat(timespec="milliseconds")[:-6] + "Z"

    def make_tasks(self) -> str:
        """The definitions of 100 new tasks."""
        labels = {"batch": self["new"]}
        return json.dumps([{"name": f"{self['new']}-{n}", "labels": labels, "script": "true"} for n in range(100)])

    def make_runs(self) -> str:
        return json.dumps([{}] * 100)

    def make_timers(self) -> str:
        return json.dumps([{"key": f"{self['new']}-{n}", "in": "9h", "parameters": {"order": n}} for n in range(100)])

    def make_webhook(self) -> str:
        host, _, port = next(self.site.launcher.addresses).partition(":")
        server = self.stack.enter_context(HTTPServer((host, int(port)), Destination))
        threading.Thread(target=server.serve_forever, args=(0.005,)).start()
        self.stack.callback(server.shutdown)
        Destination.last = b""
        return f"{host}:{port}"

    def make_stopped(self) -> str:
        """The data directory of a stopped copy of the seeded node."""
        return str(shutil.copytree(self.site.seeded / "data", self.scratch / "stopped"))

    def make_stopped_config(self) -> str:
        return str(self.site.launcher.configure([self.site.launcher.member(Path(self["stopped"]))]))

    def make_spare_config(self) -> str:
        return str(self.site.launcher.configure([self.site.launcher.member(self.scratch / "spare")]))

    def make_empty(self) -> str:
        """The address of an empty cluster with the same keys."""
        return self.site.launcher.start_alone(self.stack, self.scratch / "empty").member.api

    def make_second(self) -> str:
        """The address of a second node, which waits to be added. Also sets `$second_peer` and `$second_id`."""
        launcher = self.site.launcher
        member = launcher.member(self.scratch / "second", 2 + secrets.randbelow(60_000))
        launcher.configure([self.site.node.member, member])
        self.second = launcher.start(self.stack, member, "--join")
        self.update(second_peer=member.peer, second_id=str(member.id))
        return member.api

    def make_survivor(self) -> str:
        """The data directory that `$second` would leave if it crashed now."""
        self.second.process.send_signal(signal.SIGSTOP)
        copy = shutil.copytree(self.second.member.data, self.scratch / "survivor")
        self.second.process.send_signal(signal.SIGCONT)
        return str(copy)

    def make_east(self) -> str:
        """The address of a copy of the seeded node that is a shard."""
        launcher = self.site.launcher
        self.shards = {"east": launcher.member(Path(self["stopped"])), "west": launcher.member(self.scratch / "west")}
        clusters = ", ".join(f'{name} = ["http://{member.api}"]' for name, member in self.shards.items())
        section = (
            f'[shards]\nclusters = {{{clusters}}}\ndirectory = "east"\nkey_file = "{launcher.keys}/link.key"\n'
            "wait_at_start = false\n"
        )
        for name, member in self.shards.items():
            launcher.configure([member], name, section)
        return launcher.start(self.stack, self.shards["east"]).member.api

    def make_west(self) -> str:
        """The address of the empty shard beside `$east`."""
        return self.site.launcher.start(self.stack, self.shards["west"]).member.api
