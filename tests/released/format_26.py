"""The data of format 26 for `released.py`: how to store it, which responses show it, and how to use the rest.

As in `format_25.py`, the tasks that need real occurrences are due seconds after they are created, and then end.
Data that needs more time to pass is stored first, by nodes whose clock is behind.
"""

import contextlib
import datetime
import http.client
import re
import urllib.parse
from collections.abc import Callable, Iterator
from typing import NamedTuple, TypedDict

from format_25 import DAY, DUE_IN, RESTORABLE, ended, last_execution, result_script, task_paths
from node_api import FAR_FUTURE, FINAL, NOOP, Api, Json, create_task, run_task, script, wait_for

# Their runs wait for longer than the day that the check adds to the clock.
OPEN_TASKS = {"promote", "publish", "archive", "balances", "digest", "press"}
LONG_WAIT = "300d"
# How far the clock is behind during `fill_earlier`. A run is a problem once it has waited for 15 minutes.
EARLIER = datetime.timedelta(minutes=20)
# Selects the tasks whose verdicts are compared.
SHIFT = {"shift": "late"}
TEAM = {"team": "maps"}
NIGHTLY = {"type": "cron", "expression": "0 3 * * *"}
ERROR_LINE = "the disk of ü is full"
SOURCED_VALUE = "not a real key from a source"
# The variable that declares a secret source on each node.
SECRET_SOURCE = {
    "ESCAPEMENT__SECRET_SOURCES__VAULT": (
        f'{{ command = ["/bin/echo", "{SOURCED_VALUE}"], tenants = ["acme"], labels = {{ team = "maps" }} }}'
    )
}
# The read model stores a Merkle root for each complete tile of this many events.
TILE_EVENTS = 512
# The tenant that is exported, deleted and imported.
IMPORTED_TENANT = "globex"
ANY_STATUS = range(200, 600)


class Stored(TypedDict):
    """The values that the check needs and no response repeats. The credentials work only with the fake keys."""

    business_date: str
    tokens: dict[str, str]
    links: dict[str, str]
    sessions: dict[str, str]
    imported_tokens: dict[str, str]


class Importer(NamedTuple):
    """An administrator of `IMPORTED_TENANT` and of the cluster."""

    api: Api
    # Runs the program with these arguments against the same node, in a directory that has `master.key`.
    command: Callable[..., None]


class Page(NamedTuple):
    """A response of the dashboard."""

    status: int
    cookie: str
    location: str
    text: str


def fill(api: Api, importer: Importer, imported_tokens: dict[str, str], hook_url: str) -> Stored:
    fill_import(importer)
    fill_team(api, hook_url)
    tokens, links = fill_users(api)
    tokens |= fill_keys(api, tokens)
    sessions = fill_sessions(api, tokens["rotated"])

    date = fill_occurrences(api)
    fill_roles(api, date)
    fill_replacement(api)
    fill_approvals(api, tokens)
    fill_skips(api)
    fill_definitions(api)
    fill_events(api)
    fill_problems(api)
    fill_forms(api, sessions["open"])
    return Stored(
        business_date=str(date), tokens=tokens, links=links, sessions=sessions, imported_tokens=imported_tokens
    )


def fill_earlier(api: Api, importer: Importer) -> dict[str, str]:
    """Stores the data that must be older than the rest. Returns the tokens of the tenant that `fill` imports."""
    # The second run waits for the pool, and is a problem once the nodes have restarted with the right time.
    api.ask("PUT", "/api/pools/presses", {"capacity": 1})
    steps = [wait_step("paper", event="never")]
    press = create_task(api, "press", overlap="allow", resources={"presses": 1}, steps=steps)
    wait_for_step(api, api.ask("POST", f"{press}/run")["id"], "paper")
    api.ask("POST", f"{press}/run")
    return export_tenant(importer)


def id_of(path: str) -> str:
    return path.rpartition("/")[2]


def executions_path(task: str, status: str) -> str:
    return f"/api/executions/?task_id={id_of(task)}&status={status}"


def wait_for_executions(api: Api, task: str, status: str, count: int = 1) -> list[Json]:
    """Waits until the task has this many executions with the status, not counting steps. The latest is first."""

    def without_steps(page: Json) -> list[Json]:
        return [one for one in page["items"] if not one["step"]]

    return without_steps(wait_for(api, executions_path(task, status), lambda page: len(without_steps(page)) == count))


def wait_for_step(api: Api, run: str, name: str) -> str:
    """Waits until the step has an execution, and returns its id."""

    def execution_of(response: Json) -> str:
        return next(step["execution_id"] or "" for step in response["steps"] if step["name"] == name)

    return execution_of(wait_for(api, f"/api/runs/{run}", execution_of))


def replace_action(api: Api, task: str, action: Json) -> None:
    stored = api.ask("GET", task)
    fields = ("name", "trigger", "end_at", "labels", "parameters", "hosts", "overlap")
    api.ask("PUT", task, {field: stored[field] for field in fields if stored.get(field)} | action)


def wait_step(name: str, **wait: object) -> Json:
    return {"name": name, "wait": {**wait, "within": LONG_WAIT}}


def create_key(api: Api, name: str, **limits: object) -> str:
    return str(api.ask("POST", "/api/api-keys", {"name": name, "roles": ["admin"], **limits})["token"])


def browse(api: Api, path: str, cookie: str = "", form: dict[str, str] | None = None) -> Page:
    """Gets a page of the dashboard, or posts a form to it."""
    headers = {"Cookie": cookie, "Content-Type": "application/x-www-form-urlencoded"}
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", api.port, timeout=60)) as connection:
        if form is None:
            connection.request("GET", path, headers=headers)
        else:
            connection.request("POST", path, urllib.parse.urlencode(form), headers)
        response = connection.getresponse()
        new_cookie = response.getheader("Set-Cookie", "").partition(";")[0]
        return Page(response.status, new_cookie, response.getheader("Location", ""), response.read().decode())


def submit(api: Api, path: str, cookie: str, **form: str) -> Page:
    page = browse(api, path, cookie, form)
    if page.status != http.client.SEE_OTHER:
        raise SystemExit(f"the form {path} gets {page.status}: {page.text[-1000:]}")
    return page


def export_tenant(importer: Importer) -> dict[str, str]:
    """Exports and deletes a tenant with credentials and with work that is due before the import. Returns its tokens."""
    api = importer.api
    tokens = {"key": create_key(api, "deploy")}
    for name in ("confirmed", "suspended"):
        link = api.ask("POST", "/api/invitations", {"name": name, "roles": ["viewer"]})["link"]
        tokens[name] = accept_link(api, link)["token"]

    due = datetime.datetime.now(datetime.UTC) - EARLIER / 2
    create_task(api, "migrate", trigger={"type": "once", "at": due.isoformat()}, action=NOOP)
    expire = create_task(api, "expire", trigger={"type": "timer"}, action=NOOP)
    api.ask("PUT", f"{expire}/timers/cart-1", {"at": due.isoformat()})
    api.ask("POST", f"{create_task(api, 'ship', action={'type': 'queue', 'queue': 'parcels'})}/run")

    importer.command("tenant", "export", IMPORTED_TENANT, "exported.tenant")
    importer.command("tenant", "delete", IMPORTED_TENANT, "--yes")
    return tokens


def fill_import(importer: Importer) -> None:
    """Stores an import that leaves out the work since its export, and suspends a key and users. One is confirmed."""
    importer.command("tenant", "import", "exported.tenant", "--master-key-file", "master.key")
    importer.api.ask("POST", f"/api/tenants/{IMPORTED_TENANT}/resume")
    importer.api.ask("POST", "/api/confirmed-api-keys", {"names": [], "users": ["confirmed"]})


def fill_team(api: Api, hook_url: str) -> None:
    """Stores settings with labels, named days, a secret with a source, and an artifact that may contain a secret."""
    api.ask("PUT", "/api/pools/renderers", {"capacity": 2, "labels": TEAM})
    days = ["12-25 (Christmas Day)", "2098-07-01/2098-07-14 (Betriebsferien ü)"]
    api.ask("PUT", "/api/calendars/closures", {"days": days, "labels": TEAM})
    channel = {"type": "webhook", "url": hook_url}
    api.ask("PUT", "/api/notifications/maps", {"channel": channel, "remind_every": "3000d", "labels": TEAM})
    api.ask("PUT", "/api/secrets/maps-user", {"value": "cartographer", "labels": TEAM})
    api.ask("PUT", "/api/secrets/maps-key", {"source": "vault", "labels": TEAM})

    # Only tasks that the team has saved can use its secrets.
    team = Api(api.port, create_key(api, "maps", labels=TEAM))
    team.ask("PUT", "/api/secrets/maps-old", {"value": "obsolete", "labels": TEAM})
    team.ask("DELETE", "/api/secrets/maps-old")

    render = script(
        f'test "$KEY" = "{SOURCED_VALUE}"; echo "$LOGIN" > login.txt',
        env={"KEY": "{{secrets.maps-key}}", "LOGIN": "{{secrets.maps-user}}"},
        artifacts=["login.txt"],
        secrets_in_artifacts=["maps-user"],
    )
    task = create_task(team, "render", labels=TEAM, resources={"renderers": 1}, keep_artifacts="2000d", **render)
    run_task(api, task)


def accept_link(api: Api, link: str) -> Json:
    response: Json = api.ask("POST", "/api/invitations/accept", {"secret": id_of(link)}, wanted=ANY_STATUS)
    return response


def fill_users(api: Api) -> tuple[dict[str, str], dict[str, str]]:
    """Stores invited users with used, unused and replaced links. Returns their tokens and links."""

    def invite(name: str, role: str = "admin") -> str:
        invitation = {"name": name, "roles": [role], "groups": ["maps"], "expires_in": LONG_WAIT}
        return str(api.ask("POST", "/api/invitations", invitation)["link"])

    tokens = {name: accept_link(api, invite(name))["token"] for name in ("ada", "bob", "eve", "leaver", "reinvited")}
    links = {"replaced": invite("reinvited"), "unused": invite("reinvited", "viewer")}

    links["used"] = Api(api.port, tokens["ada"]).ask("POST", "/api/invitations/link")["link"]
    tokens["ada elsewhere"] = accept_link(api, links["used"])["token"]
    return tokens, links


def fill_keys(api: Api, users: dict[str, str]) -> dict[str, str]:
    """Stores rotated keys, and keys that were suspended, confirmed, kept or resumed. Returns their secrets."""
    tokens = {"leaked": create_key(api, "rotated")}
    tokens["overlapping"] = api.ask("POST", "/api/api-keys/rotated/rotate", {"overlap": "0s"})["token"]
    # The key now counts as ada's.
    ada = Api(api.port, users["ada"])
    tokens["rotated"] = ada.ask("POST", "/api/api-keys/rotated/rotate", {"overlap": "90d"})["token"]

    leaver = Api(api.port, users["leaver"])
    tokens |= {name: create_key(leaver, name) for name in ("suspended", "confirmed", "kept")}
    api.ask("POST", "/api/disabled-users", {"subject": "leaver", "keep_keys": ["kept"]})
    api.ask("POST", "/api/confirmed-api-keys", {"names": ["confirmed"]})

    # Disabling bob ends his secret that is still in its overlap. Enabling him resumes only his other key.
    bob = Api(api.port, users["bob"])
    tokens |= {name: create_key(bob, name) for name in ("superseded", "resumed")}
    tokens["successor"] = api.ask("POST", "/api/api-keys/superseded/rotate", {"overlap": "90d"})["token"]
    api.ask("POST", "/api/disabled-users", {"subject": "bob"})
    api.ask("DELETE", "/api/disabled-users/bob")
    return tokens


def fill_sessions(api: Api, token: str) -> dict[str, str]:
    """Stores a sign-out. Returns the cookies of that session and of another one with the same token."""
    sessions = {name: submit(api, "/sign-in", "", token=token).cookie for name in ("ended", "open")}
    submit(api, "/sign-out", sessions["ended"])
    return sessions


def fill_occurrences(api: Api) -> datetime.date:
    """Stores waits for several occurrences, resolved steps of chains, a pending rerun and a resume that skips.

    Returns the business date of the occurrences.
    """
    due = datetime.datetime.now(datetime.UTC).replace(microsecond=0) + DUE_IN
    # The task that is due twice needs both seconds in one minute.
    if due.second == 59:
        due += datetime.timedelta(seconds=1)
    date = due.date()

    def scheduled(name: str, seconds: str = str(due.second), **fields: object) -> str:
        trigger = {"type": "cron", "expression": f"{seconds} {due.minute} {due.hour} * * *"}
        end = (due + datetime.timedelta(minutes=1)).isoformat()
        return create_task(api, name, trigger=trigger, end_at=end, labels=SHIFT, **fields)

    twice = f"{due.second},{due.second + 1}"
    scheduled("samples", twice, overlap="allow", action=NOOP)
    readings = scheduled("readings", twice, overlap="allow", **script("exit 1"))
    average = scheduled("average", steps=[wait_step("samples", task="samples")])
    scheduled("digest", steps=[wait_step("readings", task="readings")])

    chains = {}
    for name in ("billing", "payroll"):
        first = scheduled(name, **script("exit 1"))
        after = {"type": "after", "tasks": [name]}
        chains[first] = create_task(api, f"{name} mail", trigger=after, labels=SHIFT, action=NOOP)

    shop = {"shop": {"type": "string", "default": "all"}}
    hosts = {"names": ["node-1", "node-2"]}
    echo_shop = result_script(shop="$PARAM_SHOP")
    feed = scheduled("feed", parameters=shop, hosts=hosts, **echo_shop)
    scheduled("limits", steps=[{"name": "load", **result_script(limit="7")}])
    inherited = {"shop": {"type": "string", "from": "/tasks/feed/result/shop"}}
    join = {"type": "after", "tasks": ["feed", "limits"], "by": "date"}
    risk = create_task(api, "risk", trigger=join, labels=SHIFT, parameters=inherited, **echo_shop)

    invoices = scheduled("invoices", steps=[{"name": "import", **script("exit 1")}, {"name": "send", "action": NOOP}])
    paused = scheduled("paused", misfire={"policy": "run_all"}, action=NOOP)
    api.ask("POST", f"{paused}/pause")

    wait_for_executions(api, average, "succeeded")
    api.ask("POST", f"{paused}/resume?skip_missed=true")

    # `digest` keeps waiting for the second occurrence, which `broken_waits` repairs.
    wait_for_executions(api, readings, "failed", 2)
    resolve(api, readings, due.isoformat(), release=True)

    for first, successor in chains.items():
        wait_for_executions(api, first, "failed")
        resolve(api, successor, due.isoformat())
    # This retry does not start the resolved successor. `broken_chain` retries the other chain.
    repair(api, next(iter(chains)))

    [failed] = wait_for_executions(api, invoices, "failed")
    api.ask("POST", f"/api/runs/{failed['id']}/skip", {"step": "import", "reason": "imported manually"})
    wait_for_executions(api, invoices, "succeeded")

    # The rerun fails at `feed`, so `risk` stays pending until `broken_rerun` repairs that.
    wait_for_executions(api, risk, "succeeded")
    run_task(api, feed, date=str(date), again=True, regular=True, parameters={"shop": "north"}, on=["node-1"])
    replace_action(api, feed, script("exit 1"))
    rerun = {"date": str(date), "downstream": True}
    listed = api.ask("POST", f"{feed}/rerun", rerun)["tasks"]
    api.ask("POST", f"{feed}/rerun", {**rerun, "confirm": [task["task_id"] for task in listed]})
    wait_for_executions(api, feed, "failed")
    return date


def resolve(api: Api, task: str, scheduled_at: str, **fields: object) -> None:
    """Resolves an occurrence as soon as the ledger has it as failed or missing."""

    def is_listed(ledger: Json) -> bool:
        return any(item["task_id"] == id_of(task) and item["is_problem"] for item in ledger["items"])

    wait_for(api, ledger_path(datetime.datetime.fromisoformat(scheduled_at).date()), is_listed)
    api.ask("POST", f"{task}/resolve", {"scheduled_at": scheduled_at, "reason": "done manually", **fields})


def repair(api: Api, task: str, action: Json | None = None) -> Json:
    """Gives a task an action that succeeds, and retries its latest execution."""
    replace_action(api, task, action or {"action": NOOP})
    execution = last_execution(api, task)["id"]
    api.ask("POST", f"/api/executions/{execution}/retry")
    return wait_for(api, f"/api/executions/{execution}", lambda one: one["status"] == "succeeded")


def ledger_path(date: datetime.date) -> str:
    return f"/api/ledger?label=shift&from={date - 5 * DAY}&to={date}"


def fill_roles(api: Api, date: datetime.date) -> None:
    """Stores regular, extra and repeated runs and backfills, an open backfill, and waits for other dates."""
    # These schedules are paused, and their first excused occurrence is after the dates that are compared.
    daily = {"type": "cron", "expression": "0 0 * * *"}
    shop = {"shop": {"type": "string", "default": "all"}}

    def scheduled(name: str, **fields: object) -> str:
        task = create_task(api, name, trigger=daily, labels=SHIFT, parameters=shop, **fields)
        api.ask("POST", f"{task}/pause")
        return task

    sales = scheduled("sales", **result_script(shop="$PARAM_SHOP", date="$ESCAPEMENT_RUN_BUSINESS_DATE"))
    north: Json = {"parameters": {"shop": "north"}}
    run_task(api, sales, date=str(date - 2 * DAY), **north)
    run_task(api, sales, date=str(date - 3 * DAY), regular=True, **north)
    run_task(api, sales, date=str(date - 3 * DAY), regular=True, again=True, **north)
    days = {"from": str(date - 4 * DAY), "to": str(date - 3 * DAY)}
    api.ask("POST", f"{sales}/backfill", days | north)
    wait_for_executions(api, sales, "succeeded", 5)

    # The second date has not started, so only the backfill has its values.
    steps = [wait_step("mounted", event="mounted"), {"name": "write", **result_script(shop="$PARAM_SHOP")}]
    archive = scheduled("archive", steps=steps, **RESTORABLE)
    api.ask("POST", f"{archive}/backfill", {**days, **north, "regular": True})
    wait_for_step(api, last_execution(api, archive)["id"], "mounted")

    # `broken_waits` repairs the date before that of `balances`.
    opening = scheduled("opening", **script("exit 1"))
    run_task(api, opening, "failed", date=str(date - 3 * DAY))
    balances = create_task(api, "balances", steps=[wait_step("previous", task="opening", date="previous")])
    started = api.ask("POST", f"{balances}/run", {"date": str(date - 2 * DAY)})
    wait_for_step(api, started["id"], "previous")

    # `month end` has not begun, so it is not due today.
    run_task(api, create_task(api, "not due", steps=[wait_step("month-end", task="month end")]))


def fill_replacement(api: Api) -> None:
    """Stores a run in place of today's occurrence. That occurrence is over when the check starts, and must not run."""
    now = datetime.datetime.now(datetime.UTC)
    # In this zone it is noon, so the occurrence is still to come today. The zone's name has the inverted sign.
    yearly = {"type": "cron", "expression": f"0 18 {now.day} {now.month} *", "timezone": f"Etc/GMT{now.hour - 12:+d}"}
    early = create_task(api, "early", trigger=yearly, misfire={"policy": "run_all"}, action=NOOP)
    run_task(api, early, date=str(now.date()), replace=True)


def fill_approvals(api: Api, tokens: dict[str, str]) -> None:
    """Stores a granted and an open approval with parameters, and an open approval in a chain with two requesters."""
    region = {"region": {"enum": ["eu", "us"]}, "replicas": {"type": "integer", "default": 2}}
    ticket = {"ticket": {"type": "string"}}
    env = {
        "REGION": "{{steps.choose.result.parameters.region}}",
        "REPLICAS": "{{steps.choose.result.parameters.replicas}}",
        "TICKET": "{{steps.confirm.result.parameters.ticket}}",
    }
    steps = [
        {"name": "choose", "approval": {"parameters": region}},
        {"name": "confirm", "approval": {"parameters": ticket, "expires": LONG_WAIT}},
        {"name": "deploy", "env": env, **result_script(target="$REGION $REPLICAS $TICKET")},
    ]
    run = api.ask("POST", f"{create_task(api, 'promote', steps=steps, **RESTORABLE)}/run")["id"]
    api.ask("POST", f"/api/executions/{wait_for_step(api, run, 'choose')}/approve", {"parameters": {"region": "eu"}})
    wait_for_step(api, run, "confirm")

    draft = create_task(api, "draft", **script("exit 1"))
    review = {"name": "review", "approval": {"not_requester": True, "expires": LONG_WAIT}}
    publish = create_task(api, "publish", trigger={"type": "after", "tasks": ["draft"]}, steps=[review])
    failed = run_task(Api(api.port, tokens["ada"]), draft, "failed")
    replace_action(api, draft, {"action": NOOP})
    Api(api.port, tokens["bob"]).ask("POST", f"/api/runs/{failed['id']}/retry")
    [waiting] = wait_for_executions(api, publish, "running")
    wait_for_step(api, waiting["id"], "review")


def fill_skips(api: Api) -> None:
    """Stores a run in which an operator has skipped a waiting step, and a condition another one."""
    steps = [
        wait_step("signal", event="never"),
        {"name": "optional", "if": "parameters.full", "action": NOOP},
        {"name": "finish", "when": "none_failed", "action": NOOP},
    ]
    task = create_task(api, "impatient", parameters={"full": {"type": "boolean", "default": False}}, steps=steps)
    run = api.ask("POST", f"{task}/run")["id"]
    wait_for_step(api, run, "signal")
    api.ask("POST", f"/api/runs/{run}/skip", {"step": "signal", "reason": "confirmed by phone"})
    wait_for_executions(api, task, "succeeded")


def fill_definitions(api: Api) -> None:
    """Stores the new fields of tasks and steps, and a built-in step."""
    steps = [
        {"name": "version", "delivery": "at_least_once", **script("echo v7", result="stdout")},
        {"name": "query", "uses": "sql", "with": {"url": "sqlite:stock.db?mode=rwc", "query": "select 7 as answer"}},
    ]
    inventory = create_task(api, "inventory", steps=steps)
    triggers = [{"type": "event", "name": "never"}, {"type": "after", "tasks": ["inventory"]}]
    reindex = create_task(api, "reindex", trigger=triggers, action=NOOP)
    run_task(api, inventory)
    wait_for_executions(api, reindex, "succeeded")

    inputs = {"uses": "./steps/announce.yaml", "with": {"url": "{{secrets.database}}"}, "credentials": ["url"]}
    run_task(api, create_task(api, "announce", **inputs, **script('test -n "$INPUT_URL"')))

    # These never run, because they need a bucket, a server, a container runtime or a ping.
    backup = {"type": "builtin", "operation": "backup", "parameters": {"directory": "s3://backups/east", "keep": 14}}
    create_task(api, "backup", action=backup)
    exempt = {"secrets_in_artifacts": ["database"]}
    call = {"type": "http", "url": "http://reports.invalid/", "headers": {"X-Key": "{{secrets.database}}"}}
    create_task(api, "fetch a report", action=call | exempt)
    env = {"KEY": "{{secrets.database}}"}
    container = script("echo v7", image="alpine", env=env, result="stdout", artifacts=["key.txt"], **exempt)
    create_task(api, "contained", hosts={"names": ["web-1"]}, **container)
    monitor = {"action": {"type": "queue", "queue": "pings"}, "timeout": "5m", "queue_timeout": "15m"}
    create_task(api, "limited", trigger=NIGHTLY, start_at=FAR_FUTURE, **monitor)


def fill_events(api: Api) -> None:
    """Stores an event that a paused task skips, and for which another task's filter has no value."""
    trigger = {"type": "event", "name": "counted"}
    api.ask("POST", f"{create_task(api, 'asleep', trigger=trigger, action=NOOP)}/pause")
    create_task(api, "filtered", trigger={**trigger, "filter": "event.payload.rows > 0"}, action=NOOP)
    published = api.ask("POST", "/api/events/", {"name": "counted", "payload": {"rows": "many"}})
    if not (published.get("skipped") and published.get("failed")):
        raise SystemExit(f"the event is not recorded as skipped and failed: {published}")


def fill_problems(api: Api) -> None:
    """Stores error lines, a resolved manual run, and an incident of each new kind."""
    failure = script(f'echo "{ERROR_LINE}" >&2; exit 1')
    run_task(api, create_task(api, "compress", labels=TEAM, **failure), "failed")
    run_task(api, create_task(api, "compress all", steps=[{"name": "compress", **failure}]), "failed")

    rejected = create_task(api, "rejected", **script("exit 1"))
    failed = run_task(api, rejected, "failed")
    wait_for(api, "/api/problems", lambda page: any(one["subject"] == "rejected" for one in page["items"]))
    api.ask("POST", f"{rejected}/resolve", {"scheduled_at": failed["scheduled_at"], "reason": "not needed"})

    # The job of a disabled owner is cancelled when it would start. That is an incident once the owner is enabled again.
    contractor = Api(api.port, create_key(api, "contractor"))
    dropped = create_task(contractor, "dropped", action=NOOP)
    api.ask("POST", f"{dropped}/pause", {"hold": True})
    api.ask("POST", f"{dropped}/run")
    api.ask("POST", "/api/disabled-users", {"subject": "key:contractor"})
    api.ask("POST", f"{dropped}/resume")
    wait_for_executions(api, dropped, "cancelled")
    api.ask("DELETE", "/api/disabled-users/key:contractor")

    former = Api(api.port, create_key(api, "former"))
    create_task(former, "orphan", trigger={"type": "once", "at": FAR_FUTURE}, action=NOOP)
    api.ask("DELETE", "/api/api-keys/former?stop_tasks=true")

    hosts = {"names": ["web-1"], "run": "each", "if_offline": "skip"}
    steps = [{"name": "prepare", **script("true")}, {"name": "patch", "hosts": hosts, **script("true")}]
    run_task(api, create_task(api, "patch", steps=steps))

    last_day = datetime.datetime.now(datetime.UTC).date() + 20 * DAY
    api.ask("PUT", "/api/calendars/season", {"mode": "only", "days": [f"{last_day - 30 * DAY}/{last_day}"]})
    create_task(api, "seasonal", trigger=NIGHTLY, start_at=FAR_FUTURE, calendars=["season"], action=NOOP)

    kinds = {"waiting", "stopped", "cancelled", "left_out", "expiring"}
    wait_for(api, "/api/notifications/on-call", lambda one: kinds <= {each["kind"] for each in one["incidents"]})


def fill_forms(api: Api, session: str) -> None:
    """Stores what only the dashboard can request: a change of a timer, and a bulk operation on runs that wait."""
    follow_up = create_task(api, "follow up", trigger={"type": "timer"}, action=NOOP)
    api.ask("PUT", f"{follow_up}/timers/order-8", {"in": "2000d"})
    timers = f"/tasks/{id_of(follow_up)}/timers"
    form = browse(api, f"{timers}/new?key=order-8", session).text
    if not (sequence := re.search(r'name="replaces" value="(\d+)"', form)):
        raise SystemExit(f"the form does not change the timer: {form[-1000:]}")
    submit(api, timers, session, key="order-8", when="3000d", replaces=sequence[1])

    stuck = create_task(api, "stuck", steps=[wait_step("signal", event="never")])
    wait_for_step(api, api.ask("POST", f"{stuck}/run")["id"], "signal")
    submit(api, f"/bulk/cancel?task={id_of(stuck)}&status=waiting", session)
    wait_for_executions(api, stuck, "cancelled")


def answers(api: Api, imported: Api, stored: Stored) -> Json:
    """The responses that only format 26 has. `released.py` compares the tasks, runs, settings, keys and incidents."""
    ledger = api.ask("GET", ledger_path(datetime.date.fromisoformat(stored["business_date"])))
    del ledger["as_of"]

    problems = {}
    for problem in api.all("/api/problems"):
        # These are sentences, which may be reworded. `released.py` allows that for a `reason`.
        problem["reason"] = problem.pop("cause")
        problem["remedies"] = [remedy["command"] for remedy in problem["remedies"]]
        problems[f"{problem['kind']} {problem['subject']}"] = problem

    paths = task_paths(api)
    rendered = last_execution(api, paths["render"])["id"]
    # An execution has `extra` only if it is true, and `released.py` allows new fields.
    roles = {one["id"]: one.get("extra", False) for one in api.all("/api/executions/") if one["task_name"] != "busy"}
    lists = ("scheduled-tasks/", "executions/", "api-keys", "users")
    return {
        "stored": stored,
        "extra runs": roles,
        "imported tenant": {name: imported.all(f"/api/{name}") for name in lists},
        "imported events": {str(event["seq"]): event for event in imported.all("/api/audit/events")},
        "ledger": ledger,
        "problems": problems,
        "users": api.all("/api/users"),
        "disabled users": api.all("/api/disabled-users"),
        "approvals": api.all("/api/approvals"),
        "backfills": api.ask("GET", f"{paths['archive']}/backfills"),
        "timers": api.all(f"{paths['follow up']}/timers"),
        "artifacts": api.all(f"/api/executions/{rendered}/artifacts"),
        # The path of an event after the first tile has that tile's root.
        "inclusion": api.ask("GET", f"/api/audit/inclusion?seq={TILE_EVENTS + 2}&last={TILE_EVENTS + 9}"),
    }


def broken_uses(api: Api, imported: Api, stored: Stored) -> Iterator[str]:
    """Uses the data that no response shows. Yields what fails."""
    paths = task_paths(api)
    date = datetime.date.fromisoformat(stored["business_date"])
    yield from broken_causes(api, paths)
    yield from broken_definitions(api, paths)
    yield from broken_roles(api, paths, date)
    yield from broken_waits(api, paths)
    yield from broken_chain(api, paths)
    yield from broken_rerun(api, paths)
    yield from broken_approvals(api, paths, stored["tokens"])
    # It disables a user whom the approvals need.
    yield from broken_access(api, stored)
    yield from broken_import(imported, stored["imported_tokens"])


def step_result(api: Api, run: str, step: str) -> object:
    return ended(api, wait_for_step(api, run, step))["result"]


def broken_causes(api: Api, paths: dict[str, str]) -> Iterator[str]:
    """The cause of a program's failure, and that of its workflow, must have the last line on standard error."""
    for name in ("compress", "compress all"):
        patterns = [group["pattern"] for group in api.ask("GET", f"{paths[name]}/errors")["groups"]]
        if not any(ERROR_LINE in pattern for pattern in patterns):
            yield f"the failure of `{name}` has lost its error line: {patterns}"


def broken_definitions(api: Api, paths: dict[str, str]) -> Iterator[str]:
    """Runs the stored definitions. `render` succeeds only with its secrets and the exemption of its artifact."""
    run_task(api, paths["render"])

    run = run_task(api, paths["inventory"])["id"]
    if (result := step_result(api, run, "version")) != "v7":
        yield f"the standard output is not the result: {result}"
    query = ended(api, wait_for_step(api, run, "query"))["result"]
    if query["rows"] != [{"answer": 7}]:
        yield f"the built-in step does not run its query: {query}"
    wait_for_executions(api, paths["reindex"], "succeeded", 2)


def broken_roles(api: Api, paths: dict[str, str], date: datetime.date) -> Iterator[str]:
    """Only a regular run has done its date. The open backfill must start its second date with its values."""
    refusal = api.ask("POST", f"{paths['sales']}/run", {"date": str(date - 3 * DAY)}, wanted=ANY_STATUS)
    if "again" not in refusal.get("detail", ""):
        yield f"a date that is done runs again: {refusal}"
    run_task(api, paths["sales"], date=str(date - 2 * DAY))

    if (count := len(api.ask("GET", f"/api/executions/?task_id={id_of(paths['early'])}")["items"])) != 1:
        yield f"the replaced occurrence has {count} executions"

    for finished, day in enumerate((date - 4 * DAY, date - 3 * DAY), 1):
        [run] = wait_for_executions(api, paths["archive"], "running")
        api.ask("POST", "/api/events/", {"name": "mounted"})
        found = [run["business_date"], run.get("extra", False), step_result(api, run["id"], "write")]
        if found != [str(day), False, {"shop": "north"}]:
            yield f"the backfill does not continue with its role and values for {day}: {found}"
        wait_for_executions(api, paths["archive"], "succeeded", finished)


def broken_waits(api: Api, paths: dict[str, str]) -> Iterator[str]:
    """Repairs the occurrences for which `balances` and `digest` wait. Both must then pass."""
    repair(api, paths["opening"], result_script(balance="7"))
    balances = last_execution(api, paths["balances"])["id"]
    if (result := step_result(api, balances, "previous")) != {"balance": 7}:
        yield f"the wait for the previous date does not get its result: {result}"

    repair(api, paths["readings"])
    if (status := ended(api, last_execution(api, paths["digest"])["id"])["status"]) != "succeeded":
        yield f"the wait for all occurrences of a date is {status}"


def broken_chain(api: Api, paths: dict[str, str]) -> Iterator[str]:
    """Repairs `payroll`. Its successor was resolved, and must not run."""
    run = repair(api, paths["payroll"])["id"]
    wait_for(api, f"/api/runs/{run}", lambda one: one["status"] in FINAL)
    if ran := api.ask("GET", executions_path(paths["payroll mail"], "succeeded"))["items"]:
        yield f"the resolved step of a chain runs: {ran[0]['id']}"


def broken_rerun(api: Api, paths: dict[str, str]) -> Iterator[str]:
    """Repairs `feed`. The pending rerun of `risk` must then start, with the value that `feed` has kept."""
    repair(api, paths["feed"], result_script(shop="$PARAM_SHOP"))
    latest = wait_for_executions(api, paths["risk"], "succeeded", 2)[0]
    if (result := ended(api, latest["id"])["result"]) != {"shop": "north"}:
        yield f"the rerun does not continue with its values: {result}"


def broken_approvals(api: Api, paths: dict[str, str], tokens: dict[str, str]) -> Iterator[str]:
    """Decides the open approvals. Neither the user who started the chain nor the one who retried it may approve."""
    run = last_execution(api, paths["promote"])["id"]
    api.ask("POST", f"/api/executions/{wait_for_step(api, run, 'confirm')}/approve", {"parameters": {"ticket": "T7"}})
    if (result := step_result(api, run, "deploy")) != {"target": "eu 2 T7"}:
        yield f"the run does not continue with the values of its approvals: {result}"

    review = wait_for_step(api, last_execution(api, paths["publish"])["id"], "review")
    for name in ("ada", "bob"):
        response = Api(api.port, tokens[name]).ask("POST", f"/api/executions/{review}/approve", {}, wanted=ANY_STATUS)
        if response.get("status") != http.client.FORBIDDEN:
            yield f"the requester {name} is not refused as an approver: {response}"
            return
    Api(api.port, tokens["eve"]).ask("POST", f"/api/executions/{review}/approve", {})


def is_accepted(api: Api, token: str) -> bool:
    return "items" in Api(api.port, token).ask("GET", "/api/scheduled-tasks/?limit=1", wanted=(200, 401))


def broken_access(api: Api, stored: Stored) -> Iterator[str]:
    """Tries each token, link and session. Then enables and disables users, whose keys must follow them."""
    tokens = stored["tokens"]
    refused = {"leaked", "superseded", "suspended", "leaver", "reinvited"}
    for name, token in tokens.items():
        if is_accepted(api, token) == (name in refused):
            yield f"the token `{name}` is {'accepted' if name in refused else 'refused'}"

    for name, link in stored["links"].items():
        if ("token" in accept_link(api, link)) != (name == "unused"):
            yield f"the {name} link is {'refused' if name == 'unused' else 'accepted'}"

    for name, cookie in stored["sessions"].items():
        page = browse(api, "/timers", cookie)
        if (page.status == http.client.OK) != (name == "open"):
            yield f"the {name} session gets {page.status}"

    api.ask("DELETE", "/api/disabled-users/leaver")
    if not is_accepted(api, tokens["suspended"]):
        yield "a key stays suspended after its user is enabled"
    api.ask("POST", "/api/disabled-users", {"subject": "ada"})
    if is_accepted(api, tokens["rotated"]):
        yield "a key is not suspended with the user who has rotated it"


def broken_import(api: Api, tokens: dict[str, str]) -> Iterator[str]:
    """The credentials of the imported tenant must work once they are confirmed, and not before."""
    if (accepted := [name for name, token in tokens.items() if is_accepted(api, token)]) != ["confirmed"]:
        yield f"the imported tenant accepts the tokens {accepted}"

    api.ask("POST", "/api/confirmed-api-keys", {"names": ["deploy"], "users": ["suspended"]})
    if refused := [name for name, token in tokens.items() if not is_accepted(api, token)]:
        yield f"the imported tenant refuses the confirmed tokens {refused}"
