#!/usr/bin/env python3
"""What a release stored must open whole in every later one.

    released.py check BINARY            opens what each release beside this file left behind, and compares
    released.py record BINARY RELEASE   has BINARY, a release, fill one node and a cluster of three, and keeps what they leave
    released.py record-killed BINARY RELEASE   the same, but kills the nodes, and keeps that as RELEASE-killed

Each archive holds the data directories, encrypted under fixed fake keys in newer recordings, and what the release answered when it was asked about them. Everything
in them is at rest: paused, manual, far in the future or ended, so that a later program must answer the same, and may say more.
The check sets the program's clock to the day after the recording, so that "far in the future" stays so.
Needs Python 3 and libfaketime.
"""
import contextlib
import datetime
import hashlib
import http.client
import http.server
import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
import urllib.parse
from collections.abc import Iterator

# The modules beside this file must leave no cache in the work tree.
sys.dont_write_bytecode = True
import format_25
import format_26
from node_api import FAR_FUTURE, FINAL, NOOP, Api, create_task, run_task, script, wait_for

HERE = pathlib.Path(__file__).resolve().parent
# Members know each other by their addresses, so a cluster is opened where it was recorded: below the ports that systems hand out.
API, PEER = (21970, 21971, 21972), (21980, 21981, 21982)
# Stored notification channels point here.
HOOK = 21979
KEEP = {f"ESCAPEMENT__EXECUTION__KEEP_{what}": "3000d" for what in ("OUTPUT", "EXECUTIONS", "ARTIFACTS")}
CLUSTER = """[cluster]
name = "released"
[raft]
snapshot_entries = 200
log_entries_kept = 1000
[security]
jwt_key_file = "jwt.key"
[execution]
process_allow = ["/bin/bash", "/bin/echo", "/bin/sh"]
egress_allow = ["127.0.0.0/8"]
""" + "".join(
    f'[[node]]\nid = {n + 1}\napi = "127.0.0.1:{API[n]}"\npeer = "127.0.0.1:{PEER[n]}"\ndata = "data/{n + 1}"\n' for n in range(3)
)
SECRET = "not a real pässword"
# Recordings that have this file use the keys of `write_fake_keys`.
FAKE_KEYS = "fake-keys"
# Recordings with the data of format 24 have this task.
HELD = "held"
HELD_START = {"key": "shelf-7", "priority": 9, "headers": {"tenant": "ü"}}
# Only the executions of these tasks stay open.
OPEN_TASKS = {HELD, *format_25.OPEN_TASKS, *format_26.OPEN_TASKS}


class Nodes:
    """Processes of one program, which end with the block."""

    def __init__(self, binary, place):
        self.binary, self.place, self.running = os.path.abspath(binary), place, []
        self.environment = {**os.environ, **KEEP, **format_26.SECRET_SOURCE}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop(signal.SIGKILL)

    def start(self, port, *arguments):
        log = open(self.place / f"log-{port}", "ab")
        process = subprocess.Popen([self.binary, *arguments], cwd=self.place, env=self.environment, stdout=log, stderr=log)
        self.running.append((port, process))

    def ready(self):
        for port, process in self.running:
            deadline = time.monotonic() + 90
            while True:
                said = (self.place / f"log-{port}").read_text(errors="replace")[-600:]
                if process.poll() is not None:
                    raise SystemExit(f"it ends with {process.returncode}: {said}")
                if time.monotonic() > deadline:
                    raise SystemExit(f"it is not ready within 90 s: {said}")
                try:
                    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=5)
                    connection.request("GET", "/readyz")
                    if connection.getresponse().status == 200:
                        break
                except OSError:
                    pass
                time.sleep(0.05)

    def stop(self, how=signal.SIGTERM):
        for _, process in self.running:
            process.send_signal(how)
        for _, process in self.running:
            process.wait()
        self.running = []


def write_fake_keys(directory: pathlib.Path) -> None:
    """Writes fixed, public keys, so that stored secrets, API keys and ping URLs stay valid and no archive holds a key."""
    directory.mkdir(exist_ok=True)
    for name in ("jwt.key", "master.key"):
        (directory / name).write_text(hashlib.sha256(f"fake {name} for tests only".encode()).hexdigest())
        (directory / name).chmod(0o600)


def one_node(nodes):
    if (nodes.place / FAKE_KEYS).exists():
        write_fake_keys(nodes.place / "data")
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        port = free.getsockname()[1]
    nodes.start(port, "dev", "--listen", f"127.0.0.1:{port}", "--data", "data")
    nodes.ready()
    return Api(port, (nodes.place / "data/admin.token").read_text().strip())


def configure_cluster(nodes: Nodes) -> None:
    storage = '[storage]\nmaster_key_file = "master.key"\n' if (nodes.place / FAKE_KEYS).exists() else ""
    (nodes.place / "cluster.toml").write_text(CLUSTER + storage)
    write_fake_keys(nodes.place)


def mint_token(nodes: Nodes, tenant: str = "acme") -> str:
    key = nodes.place / "jwt.key"
    mint = ["token", "mint", "--key-file", str(key), "--subject", "root", "--tenant", tenant, "--role", "admin", "--ttl", "1h"]
    mint += ["--role", "cluster-admin"]
    return subprocess.run([nodes.binary, *mint], env=nodes.environment, check=True, capture_output=True, text=True).stdout.strip()


def importer(nodes: Nodes, port: int) -> format_26.Importer:
    # A development node has the same keys in its data directory.
    write_fake_keys(nodes.place)
    api = Api(port, mint_token(nodes, format_26.IMPORTED_TENANT))

    def command(*arguments: str) -> None:
        program = [nodes.binary, "--address", f"http://127.0.0.1:{port}", "--token", api.token]
        ended = subprocess.run([*program, *arguments], cwd=nodes.place, env=nodes.environment, capture_output=True, text=True)
        if ended.returncode:
            raise SystemExit(f"{' '.join(arguments[:2])}: {ended.stderr}")

    return format_26.Importer(api, command)


def three_nodes(nodes):
    configure_cluster(nodes)
    for number, port in enumerate(API, 1):
        nodes.start(port, "server", "--config", "cluster.toml", "--node", str(number))
    nodes.ready()
    return Api(API[1], mint_token(nodes))


KINDS = {"one-node": one_node, "three-nodes": three_nodes}


def fill(api, runs):
    """Makes something of each kind, and more entries of the log than a cluster keeps behind its snapshots."""
    def task(name, trigger, action=NOOP, **more):
        return api.ask("POST", "/api/scheduled-tasks/", {"name": name, "trigger": trigger, "action": action, **more})["id"]

    api.ask("PUT", "/api/calendars/holidays", {"days": ["2026-12-25", "2027-01-01"]})
    api.ask("PUT", "/api/pools/staging", {"capacity": 3})
    api.ask("PUT", "/api/limits/queue/slow", {"max_concurrent": 2})
    nightly = task(
        "nightly – Grüße 🌙", {"type": "cron", "expression": "30 2 * * 1-5", "timezone": "Europe/Berlin"},
        {"type": "http", "method": "POST", "url": "http://127.0.0.1:9/suites/7", "headers": {"X-Team": "qa"}, "body": {"n": 1}},
        kind="test_execution", labels={"team": "qa"}, calendars=["holidays"], resources={"staging": 1}, priority=7,
        retry={"max_attempts": 4}, circuit_breaker={"failure_threshold": 3}, overlap="queue_one", jitter="5s")
    api.ask("POST", f"/api/scheduled-tasks/{nightly}/pause")
    task("far away", {"type": "once", "at": "2099-01-01T00:00:00Z"}, max_concurrent=2, pause_after_failures=3)
    first = task("step a", {"type": "manual"}, {"type": "process", "program": "/bin/echo", "args": ["one line", "ü"]})
    task("step b", {"type": "after", "tasks": [first]})
    task("on deploy", {"type": "event", "name": "deployed", "filter": {"/branch": "main"}})
    task("outside", {"type": "manual"}, {"type": "queue", "queue": "slow", "payload": {"n": [1, 2.5, None]}})
    task("failing", {"type": "manual"}, {"type": "http", "method": "GET", "url": "http://127.0.0.1:9/"})
    gone = task("gone", {"type": "manual"})
    api.ask("DELETE", f"/api/scheduled-tasks/{gone}")
    for name in ("step a", "failing"):
        found = next(one["id"] for one in api.all("/api/scheduled-tasks/") if one["name"] == name)
        api.ask("POST", f"/api/scheduled-tasks/{found}/run")
    api.ask("POST", "/api/events/", {"name": "deployed", "payload": {"branch": "main"}})
    busy = task("busy", {"type": "manual"}, overlap="allow")
    for _ in range(runs):
        api.ask("POST", f"/api/scheduled-tasks/{busy}/run")
    deadline = time.monotonic() + 60
    while any(one["status"] not in FINAL and one["task_name"] not in OPEN_TASKS for one in api.all("/api/executions/")):
        if time.monotonic() > deadline:
            raise SystemExit("executions do not end")
        time.sleep(0.1)


def fill_credentials(api: Api) -> dict[str, str]:
    """Stores a secret, a notification, an alert, a quota and API keys. Returns what `broken_credentials` needs to use them."""
    def task(name: str, trigger: dict, action: dict, **more: object) -> str:
        return api.ask("POST", "/api/scheduled-tasks/", {"name": name, "trigger": trigger, "action": action, **more})["id"]

    api.ask("PUT", "/api/secrets/database", {"value": SECRET})
    pager = {"type": "pagerduty", "routing_key": "k" * 32, "url": f"http://127.0.0.1:{HOOK}/pager"}
    api.ask("PUT", "/api/notifications/on-call", {
        "channel": {"type": "webhook", "url": f"http://127.0.0.1:{HOOK}/hook"},
        "remind_every": "3000d", "escalate": [{"after": "3000d", "channel": pager}]})
    # Without a scope, the runs that keep waiting would raise it.
    api.ask("PUT", "/api/alerts/slow", {"figure": "running_time", "limit": "2h", "tasks": {"names": ["busy"]}})
    api.ask("PUT", "/api/quotas/acme", {"tasks": 100000})
    keys = {name: api.ask("POST", "/api/api-keys", {"name": name, "roles": ["editor"]})["token"] for name in ("ci", "revoked")}
    api.ask("DELETE", "/api/api-keys/revoked")
    compare = {"type": "process", "shell": f'test "$S" = "{SECRET}"', "env": {"S": "{{secrets.database}}"}}
    pinged = task("pinged", {"type": "cron", "expression": "0 3 29 2 *"}, {"type": "queue", "queue": "pings"}, queue_timeout="5m", start_at=FAR_FUTURE)
    return {
        "api_key": keys["ci"], "revoked_api_key": keys["revoked"], "secret_task": task("uses a secret", {"type": "manual"}, compare),
        "pinged_task": pinged, "ping_path": ping_path(api, pinged),
    }


def fill_workflows(api: Api) -> None:
    """Stores a hook, a timer, and a run with parameters, a matrix, test results, an artifact, an approval and a `finally` step."""
    api.ask("PUT", "/api/hooks/git", {"verify": "none", "event": "push"})
    reminder = api.ask("POST", "/api/scheduled-tasks/", {"name": "reminder", "trigger": {"type": "timer"}, "action": NOOP})["id"]
    api.ask("PUT", f"/api/scheduled-tasks/{reminder}/timers/order-7", {"in": "3000d"})
    script = "set -e; echo ü > notes.txt; echo \"<testsuite><testcase name='pays'/></testsuite>\" > report.xml"
    test = {"type": "process", "shell": script, "junit": "report.xml", "artifacts": ["notes.txt"]}
    release = api.ask("POST", "/api/scheduled-tasks/", {
        "name": "release", "trigger": {"type": "manual"}, "parameters": {"version": {"type": "string", "default": "1"}},
        "steps": {"test": {"matrix": {"os": ["a", "b"]}, "action": test}, "gate": {"needs": ["test"], "approval": {}}},
        "finally": {"clean": {"action": NOOP}}})["id"]
    api.ask("POST", f"/api/scheduled-tasks/{release}/run", {"parameters": {"version": "2"}})
    deadline = time.monotonic() + 60
    while not (waiting := api.all("/api/approvals")):
        if time.monotonic() > deadline:
            raise SystemExit("the run does not reach its approval")
        time.sleep(0.1)
    api.ask("POST", f"/api/executions/{waiting[0]['id']}/approve", {"comment": "fine"})


def fill_scripts(api: Api) -> None:
    """Stores format 24's tasks and their runs: a watermark, a result alert, mixed triggers, workspaces and a rollout."""
    api.ask("PUT", "/api/alerts/rows", {"figure": "result", "pointer": "/last_id", "below": 10, "tasks": {"names": ["load"]}})
    load = create_task(
        api, "load", env={"ROWS": "7"}, parameters={"since": {"type": "integer", "default": 0, "from": "/previous/result/last_id"}},
        **script('echo "last_id=$((PARAM_SINCE + ROWS))" >> "$ESCAPEMENT_RESULT_FILE"; echo "run $ESCAPEMENT_RUN_NUMBER"'))
    run_task(api, load)
    wait_for(api, "/api/alerts/rows", lambda alert: alert["raised"])

    create_task(api, "mixed", action=NOOP, parameters={"region": {"type": "string"}}, trigger=[
        {"type": "rrule", "rule": "FREQ=DAILY", "start": "2099-01-01T00:00", "parameters": {"region": "north"}},
        {"type": "event", "name": "corrected", "filter": "event.payload.rows > 0", "parameters": {"region": "south"}}])
    api.ask("POST", "/api/events/", {"name": "corrected", "payload": {"rows": 1}})

    run_task(api, create_task(api, "build", workspace=True, steps=[
        {"name": "fetch", "description": "Writes a file", **script('echo changed=3 > shared; echo changed=3 > "$ESCAPEMENT_RESULT_FILE"')},
        {"name": "lint", "allow_failure": True, "workspace": "own", **script("exit 1")},
        {"name": "use", "if": "steps.fetch.result.changed > 0", "matrix": {"os": ["a", "b"]}, "exclude": [{"os": "b"}], **script("test -s shared")},
        {"name": "idle", "if": "steps.fetch.result.changed == 0", "action": NOOP},
        {"name": "join", "when": "none_failed", "action": NOOP}]))
    hosts = {"names": ["node-1"], "run": "each", "order": "by_host", "batch": [1, "25%"], "stop_after_failures": 1}
    steps = [{"name": name, **script('echo "$MATRIX_HOST"')} for name in ("upgrade", "check")]
    run_task(api, create_task(api, "rollout", hosts=hosts, steps=steps), on=["node-1"])

    # These two never run, because they need an agent.
    create_task(api, "checkout", hosts={"names": ["web-1"]}, workspace={"git": "/srv/shop.git", "ref": "main", "depth": 5}, **script("true"))
    create_task(api, "reboot", hosts={**hosts, "names": ["web-1"]}, steps=[{"name": "reboot", "reboots": True, **script("true")}])


def fill_test_suite(api: Api) -> None:
    """Stores a split step, an excluded run that a case has failed, and a run in which that case is quarantined."""
    shard = script("""cases=$(printf 'shop::%s\\n' buys flaky pays ships | escapement tests split)
xml=
for name in $cases; do
  failure=; if [ $name = shop::flaky ]; then failure='<failure message="timed out"/>'; fi
  xml="$xml<testcase classname='shop' name='${name#shop::}' time='1'>$failure</testcase>"
done
echo "<testsuite>$xml</testsuite>" > report.xml""", junit="report.xml")
    suite = create_task(api, "suite", steps=[{"name": "test", "split": 2, **shard}])
    failed = run_task(api, suite, "failed")
    api.ask("POST", f"{suite}/tests/exemptions", {"run": failed["id"], "reason": "the database was down"})
    api.ask("POST", f"{suite}/tests/exemptions", {"case": "shop::flaky", "until": FAR_FUTURE, "reason": "it times out"})
    run_task(api, suite, "failed")


def fill_starts(api: Api) -> None:
    """Stores an enforced calendar, an override, a hand-back, a bulk operation, a hold with a waiting job, and memory limits."""
    api.ask("PUT", "/api/calendars/freeze", {"enforce": True, "windows": ["2020-01-01T00:00/2099-01-01T00:00"]})
    run_task(api, create_task(api, "frozen", action=NOOP, calendars=["freeze"]), override_calendar="hotfix")

    held = create_task(api, HELD, action={"type": "queue", "queue": HELD}, overlap="allow")
    api.ask("POST", f"{held}/run")
    [job] = api.ask("POST", f"/api/workers/{HELD}/lease", {"worker": "old", "wait": "30s"})["items"]
    api.ask("POST", f"/api/executions/{job['id']}/complete", {"lease_token": job["lease_token"], "outcome": "not_started", "error": "no handler"})
    # A delay is at most 366 days, so a job that kept waiting for it would not be at rest.
    api.ask("POST", f"{held}/run", {"key": "later", "delay": "300d", "priority": 1})
    operation = api.ask("POST", f"/api/bulk-operations?action=cancel&task_id={job['task_id']}")
    wait_for(api, f"/api/bulk-operations/{operation['id']}", lambda one: one["finished_at"])

    api.ask("POST", f"{held}/pause", {"hold": True, "until": FAR_FUTURE, "reason": "migration"})
    api.ask("POST", f"{held}/run", HELD_START)
    api.ask("PUT", "/api/cluster/memory", {"enforced": True, "cluster_bytes": 2**30, "tenant_bytes": 2**29})


def format_24_answers(api: Api, tasks: dict[str, dict], executions: list[dict]) -> dict[str, object]:
    """The responses about the data of format 24, by path."""
    paths = ["/api/bulk-operations"]
    paths += [f"/api/bulk-operations/{one['id']}/outcomes" for one in api.ask("GET", "/api/bulk-operations")["items"]]
    paths += [f"/api/scheduled-tasks/{task['id']}/tests/exemptions" for task in tasks.values() if task["name"] == "suite"]
    for one in executions:
        # This includes the executions of `fill`, which are no longer among the oldest.
        if one["task_name"] != "busy":
            paths += [f"/api/executions/{one['id']}{part}" for part in ("", "/logs")]
        if one["task_name"] == "suite":
            paths += [f"/api/executions/{one['id']}/{part}" for part in ("tests", "tests/summary", "artifacts")]
        if one["is_workflow"]:
            run = f"/api/runs/{one['id']}"
            paths.append(run)
            for step in api.ask("GET", run)["steps"]:
                if step["matrix"]:
                    paths.append(f"{run}/steps/{step['name']}/items")
                elif step["execution_id"]:
                    paths.append(f"/api/executions/{step['execution_id']}")
    responses = {path: api.ask("GET", path) for path in paths}

    # The usage falls as requests expire.
    memory = api.ask("GET", "/api/cluster/memory")
    responses["/api/cluster/memory"] = {field: memory[field] for field in ("enforced", "configured_cluster_bytes", "configured_tenant_bytes")}
    return responses


def broken_starts(api: Api) -> Iterator[str]:
    """Starts tasks of format 24, because no response shows a watermark or a waiting job's headers. Yields what fails."""
    paths = {task["name"]: f"/api/scheduled-tasks/{task['id']}" for task in api.all("/api/scheduled-tasks/")}
    if (result := run_task(api, paths["load"])["result"]) != {"last_id": 14}:
        yield f"the load does not continue at its watermark: {result}"
    # The stored script does not leave out the quarantined case.
    if "quarantined cases ran too" not in (error := run_task(api, paths["suite"], "failed")["error"]):
        yield f"the suite has lost its quarantine: {error}"
    if (refusal := api.ask("POST", f"{paths['frozen']}/run", wanted=range(200, 600))).get("code") != "calendar_closed":
        yield f"the enforced calendar does not refuse a start: {refusal}"

    if not api.ask("POST", f"{paths[HELD]}/run", HELD_START).get("joined"):
        yield "a start does not join the job that waits with its key"
    api.ask("POST", f"{paths[HELD]}/resume")
    jobs = api.ask("POST", f"/api/workers/{HELD}/lease", {"worker": "new", "wait": "30s"})["items"]
    if (headers := [job.get("headers") for job in jobs]) != [HELD_START["headers"]]:
        yield f"the held job is not leased with its headers: {headers}"


def ping_path(api: Api, task: str) -> str:
    return urllib.parse.urlsplit(api.ask("GET", f"/api/scheduled-tasks/{task}/ping")["url"]).path


def status_of(port: int, path: str, token: str | None = None) -> int:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request("GET", path, headers={"Authorization": f"Bearer {token}"} if token else {})
        return connection.getresponse().status


@contextlib.contextmanager
def webhook_receiver() -> Iterator[list[str]]:
    """Accepts notifications on the port `HOOK`, and yields the paths that were called."""
    paths: list[str] = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            paths.append(self.path)
            self.send_response(204)
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", HOOK), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield paths
        finally:
            server.shutdown()


def broken_credentials(api: Api, stored: dict[str, str], hooks: list[str]) -> Iterator[str]:
    """Uses what `fill_credentials` stored, because no response shows a secret or the address of a channel. Yields what fails."""
    for name, wanted in (("api_key", 200), ("revoked_api_key", 401)):
        status = status_of(api.port, "/api/scheduled-tasks/", stored[name])
        if status != wanted:
            yield f"{name} gets {status} instead of {wanted}"
    if ping_path(api, stored["pinged_task"]) != stored["ping_path"]:
        yield "the ping URL has changed"
    if status_of(api.port, stored["ping_path"]) >= 300:
        yield "the ping URL is refused"
    run = api.ask("POST", f"/api/scheduled-tasks/{stored['secret_task']}/run")
    deadline = time.monotonic() + 60
    while run["status"] not in FINAL and time.monotonic() < deadline:
        time.sleep(0.1)
        run = api.ask("GET", f"/api/executions/{run['id']}")
    if run["status"] != "succeeded":
        yield f"the task that compares the secret is {run['status']}"
    hooks.clear()
    tested = api.ask("POST", "/api/notifications/on-call/test", wanted=range(200, 600))
    if "/hook" not in hooks:
        yield f"the notification does not reach its webhook: {tested}"


def answers(nodes, api, ledger_period: format_25.Period | None, stored_26: format_26.Stored | None):
    """What a node says of all that it keeps, by kind and name. Recordings before format 25 have no `ledger_period`, and before 26 no `stored_26`."""
    executions = api.all("/api/executions/")
    told = {
        "task": {one["id"]: one for one in api.all("/api/scheduled-tasks/")},
        "execution": {one["id"]: api.ask("GET", f"/api/executions/{one['id']}") for one in executions[-40:]},
        "output": {one["id"]: api.ask("GET", f"/api/executions/{one['id']}/logs") for one in executions[-12:]},
        "event": {str(one["seq"]): one for one in api.all("/api/audit/events")},
    }
    told["execution"].update({one["id"]: one for one in executions if one["id"] not in told["execution"]})
    for kind in ("calendars", "pools", "limits"):
        told[kind] = {one["name"]: one for one in api.ask("GET", f"/api/{kind}/")["items"]}
    for kind in ("secrets", "notifications", "alerts", "api-keys", "quotas"):
        told[kind] = {one.get("name") or one["tenant"]: one for one in api.ask("GET", f"/api/{kind}")["items"]}
    told["hooks"] = {one["name"]: {**one, "url": urllib.parse.urlsplit(one["url"]).path} for one in api.all("/api/hooks")}
    for task in told["task"].copy().values():
        path = f"/api/scheduled-tasks/{task['id']}"
        if task["name"] == "reminder":
            told["timers"] = {one["key"]: one for one in api.all(f"{path}/timers")}
        if task["name"] == "release":
            run = next(one["id"] for one in executions if one["task_id"] == task["id"] and one["is_workflow"])
            told["run"] = {part: api.ask("GET", f"/api/executions/{run}/{part}") for part in ("tests", "artifacts")}
    if any(task["name"] == HELD for task in told["task"].values()):
        told["format 24"] = format_24_answers(api, told["task"], executions)
        # A closed calendar is searched for its opening only about a year ahead, so these times move with the date.
        told["calendars"]["freeze"].get("state", {}).pop("until", None)
        next(task for task in told["task"].values() if task["name"] == "frozen").get("hold", {}).pop("until", None)
    if ledger_period:
        told["format 25"] = format_25.answers(api, ledger_period)
    if stored_26:
        told["format 26"] = format_26.answers(api, importer(nodes, api.port).api, stored_26)
    for quota in told["quotas"].values():
        # It grows with every read of the audit log.
        quota["used"].pop("stored_bytes", None)
    return told


def differences(was, now, place):
    """Where `now` lacks something of `was` or says otherwise."""
    if isinstance(was, dict) and isinstance(now, dict):
        for key, value in was.items():
            yield from differences(value, now.get(key), f"{place}/{key}")
    elif isinstance(was, list) and isinstance(now, list) and len(was) == len(now):
        for number, pair in enumerate(zip(was, now)):
            yield from differences(*pair, f"{place}/{number}")
    elif place.endswith(("/reason", "/pause_reason", "/explanation")) and isinstance(was, str) and " " in was:
        # A sentence may be reworded, but not lost.
        if not now:
            yield f"{place} was {json.dumps(was)[:80]} and is gone"
    elif was != now:
        yield f"{place} was {json.dumps(was)[:80]} and is {json.dumps(now)[:80]}"


def record(binary, release, hooks, how=signal.SIGTERM):
    for kind, start in KINDS.items():
        with tempfile.TemporaryDirectory() as scratch, Nodes(binary, pathlib.Path(scratch)) as nodes:
            (nodes.place / FAKE_KEYS).touch()
            present = nodes.environment
            nodes.environment = present | shifted_clock(-format_26.EARLIER)
            api = start(nodes)
            imported_tokens = format_26.fill_earlier(api, importer(nodes, api.port))
            nodes.stop()

            nodes.environment = present
            api = start(nodes)
            credentials = fill_credentials(api)
            fill_workflows(api)
            # Before `fill`, so that the cluster's snapshots hold this data too.
            fill_scripts(api)
            fill_test_suite(api)
            fill_starts(api)
            ledger_period = format_25.fill(api)
            stored_26 = format_26.fill(api, importer(nodes, api.port), imported_tokens, f"http://127.0.0.1:{HOOK}/team")
            hooks.clear()
            fill(api, 40 if kind == "one-node" else 500)
            deadline = time.monotonic() + 60
            while "/hook" not in hooks:
                if time.monotonic() > deadline:
                    raise SystemExit("the failing task is not notified")
                time.sleep(0.1)
            hooks.clear()
            # The delivery is recorded shortly after the webhook has responded.
            time.sleep(3)
            told = answers(nodes, api, ledger_period, stored_26)
            nodes.stop(how)
            (nodes.place / "answers.json").write_text(json.dumps(told))
            (nodes.place / "credentials.json").write_text(json.dumps(credentials))
            kept = lambda entry: None if entry.name.endswith(("jwt.key", "master.key", ".token", "/LOCK", "/work")) else entry
            (HERE / release).mkdir(exist_ok=True)
            with tarfile.open(HERE / release / f"{kind}.tar.xz", "w:xz") as archive:
                archive.add(nodes.place / "data", "data", filter=kept)
                for name in ("answers.json", "credentials.json", FAKE_KEYS):
                    archive.add(nodes.place / name, name)
            print(f"{release}, {kind}: {sum(map(len, told.values()))} things")


def shifted_clock(offset: datetime.timedelta) -> dict[str, str]:
    """The variables with which a program's clock is ahead by `offset`."""
    library = next(pathlib.Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
    if library is None:
        raise SystemExit("libfaketime is missing: install it")
    return {"LD_PRELOAD": str(library), "FAKETIME": f"{offset.total_seconds():+.0f}", "DONT_FAKE_MONOTONIC": "1"}


def clock_after(events: dict[str, dict]) -> dict[str, str]:
    """The variables with which a program's clock starts a day after the last of these events."""
    last = max(datetime.datetime.fromisoformat(event["at"]) for event in events.values())
    return shifted_clock(last + datetime.timedelta(days=1) - datetime.datetime.now(datetime.UTC))


def check(binary, hooks):
    failed = passed = 0
    for archive in sorted(HERE.glob("*/*.tar.xz")):
        kind = archive.name.removesuffix(".tar.xz")
        what = f"{archive.parent.name}, {kind}"
        with tempfile.TemporaryDirectory() as scratch, Nodes(binary, pathlib.Path(scratch)) as nodes:
            with tarfile.open(archive) as packed:
                packed.extractall(nodes.place)
            was = json.loads((nodes.place / "answers.json").read_text())
            nodes.environment |= clock_after(was["event"])
            api = KINDS[kind](nodes)
            ledger_period = was.get("format 25", {}).get("period")
            stored_26 = was.get("format 26", {}).get("stored")
            found = list(differences(was, answers(nodes, api, ledger_period, stored_26), what))
            if (nodes.place / "credentials.json").exists():
                stored = json.loads((nodes.place / "credentials.json").read_text())
                found += [f"{what}: {problem}" for problem in broken_credentials(api, stored, hooks)]
            if "format 24" in was:
                found += [f"{what}: {problem}" for problem in broken_starts(api)]
            if ledger_period:
                found += [f"{what}: {problem}" for problem in format_25.broken_uses(api, ledger_period)]
            if stored_26:
                imported = importer(nodes, api.port).api
                found += [f"{what}: {problem}" for problem in format_26.broken_uses(api, imported, stored_26)]
            verified = subprocess.run(
                [nodes.binary, "--address", f"http://127.0.0.1:{api.port}", "--token", api.token, "audit", "verify"],
                capture_output=True, text=True)
            if verified.returncode:
                found.append(f"{what}: audit verify: {(verified.stdout + verified.stderr).strip()[-300:]}")
            api.ask("POST", "/api/scheduled-tasks/", {"name": "made later", "trigger": {"type": "manual"}, "action": NOOP})
        print("\n".join(found[:20]) or f"{what}: all of {sum(map(len, was.values()))} things are as they were")
        failed, passed = failed + bool(found), passed + (not found)
    print(f"{passed} passed, {failed} failed")
    return failed or not passed


if __name__ == "__main__":
    if len(sys.argv) == 3 and sys.argv[1] == "check":
        with webhook_receiver() as hooks:
            sys.exit(bool(check(sys.argv[2], hooks)))
    if len(sys.argv) == 4 and sys.argv[1] == "record":
        with webhook_receiver() as hooks:
            sys.exit(record(*sys.argv[2:], hooks))
    if len(sys.argv) == 4 and sys.argv[1] == "record-killed":
        with webhook_receiver() as hooks:
            sys.exit(record(sys.argv[2], f"{sys.argv[3]}-killed", hooks, signal.SIGKILL))
    sys.exit(__doc__)
