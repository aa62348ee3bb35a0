"""The data of format 25 for `released.py`: how to store it, which responses show it, and how to use the rest.

A verdict needs a real occurrence, so the scheduled tasks are due once, seconds after they are created, and then end.
"""

import contextlib
import datetime
import http.client
import json
from collections.abc import Iterator
from typing import Any, TypedDict

from node_api import FAR_FUTURE, FINAL, NOOP, Api, create_task, run_task, script, wait_for

Json = dict[str, Any]

# Their runs wait for longer than the day that the check adds to the clock.
OPEN_TASKS = {"shipment", "inbox"}
# Selects the tasks whose verdicts are at rest. Other paused schedules get an excused occurrence every day.
BATCH = {"batch": "night"}
# The time for creating all scheduled tasks on a busy machine.
DUE_IN = datetime.timedelta(seconds=10)
DAY = datetime.timedelta(days=1)
# A restore ends the open run of a workflow with a script as lost, unless the task has this field.
RESTORABLE = {"delivery": "at_least_once"}
ORDERS = "tea,2 ü"
PASSWORD = "not a real pässphrase"


class Period(TypedDict):
    """The dates for which the ledger is queried, and the business date of the recorded occurrences."""

    first: str
    last: str
    business_date: str


def fill(api: Api) -> Period:
    period = fill_ledger(api)
    fill_waits(api)
    fill_steps(api)
    fill_corrections(api)
    fill_alerts(api)
    return period


def ledger_path(period: Period) -> str:
    return f"/api/ledger?label=batch&from={period['first']}&to={period['last']}"


def verdicts(ledger: Json) -> dict[str, str]:
    return {item["task_name"]: item["verdict"] for item in ledger["items"]}


def result_script(**values: str) -> Json:
    """A script whose result has these values, as the shell expands them."""
    return script("\n".join(f'echo "{name}={value}" >> "$ESCAPEMENT_RESULT_FILE"' for name, value in values.items()))


def fill_ledger(api: Api) -> Period:
    """Stores business days and dates, each final verdict, joins by date, a wait for a task, and a rerun."""
    due = datetime.datetime.now(datetime.UTC).replace(microsecond=0) + DUE_IN
    # The business day starts a minute before midnight, so that the date almost always differs from the calendar's.
    date = (due - datetime.timedelta(hours=23, minutes=59)).date()
    period = Period(first=str(date - DAY), last=str(date + 2 * DAY), business_date=str(date))

    # The day before is closed, so the previous business date is two days back.
    api.ask("PUT", "/api/calendars/bank", {"days": [f"{date - DAY:%a}", "2098-12-25"]})
    daily = {
        "type": "cron",
        "expression": f"{due.second} {due.minute} {due.hour} * * *",
        "day_starts_at": "23:59",
        "business_days": {"calendar": "bank"},
    }
    paths: dict[str, str] = {}

    def scheduled(name: str, **fields: object) -> None:
        end = (due + datetime.timedelta(minutes=1)).isoformat()
        paths[name] = create_task(api, name, trigger=daily, end_at=end, labels=BATCH, **fields)

    def join(name: str, *predecessors: str, **fields: object) -> None:
        trigger = {"type": "after", "tasks": list(predecessors), "by": "date"}
        paths[name] = create_task(api, name, trigger=trigger, labels=BATCH, **fields)

    dates = result_script(date="$ESCAPEMENT_RUN_BUSINESS_DATE", previous="$ESCAPEMENT_RUN_PREVIOUS_BUSINESS_DATE")
    scheduled("prices", title="{{task.name}} of {{run.business_date}}", **dates)
    scheduled("stock", action=NOOP)
    scheduled("orders", **script("exit 1"))
    scheduled("rates", **script("exit 1"))
    scheduled("overdue", deadline="1s", **script("sleep 2"))
    scheduled("report", steps=[{"name": "prices", "wait": {"task": "prices", "within": "1h"}}])
    scheduled("holiday", action=NOOP)
    api.ask("POST", f"{paths['holiday']}/occurrences", {"do": "skip", "at": due.isoformat()})

    previous = {"previous": {"type": "string", "from": "/tasks/prices/result/previous"}}
    inherited = result_script(date="$ESCAPEMENT_RUN_BUSINESS_DATE", previous="$PARAM_PREVIOUS")
    join("valuation", "prices", "stock", action=NOOP)
    join("conversion", "stock", "rates", action=NOOP)
    # It keeps waiting for `orders`, which `broken_join` repairs.
    join("settlement", "prices", "orders", parameters=previous, **inherited)
    after = {"type": "after", "tasks": ["valuation"], "timezone": "UTC"}
    create_task(api, "statements", trigger=after, labels=BATCH, action=NOOP)

    def wait_for_verdicts(wanted: dict[str, str]) -> None:
        wait_for(api, ledger_path(period), lambda ledger: verdicts(ledger) == wanted)

    wanted = dict.fromkeys(("prices", "stock", "report", "valuation", "statements"), "done")
    wanted |= {"orders": "failed", "rates": "failed", "conversion": "missing", "settlement": "missing"}
    wanted |= {"overdue": "late", "holiday": "excused"}
    wait_for_verdicts(wanted)

    resolution = {"scheduled_at": due.isoformat(), "reason": "closed", "release": True}
    api.ask("POST", f"{paths['rates']}/resolve", resolution)
    wanted |= {"rates": "resolved", "conversion": "done"}
    wait_for_verdicts(wanted)

    rerun = {"date": str(date), "downstream": True}
    listed = api.ask("POST", f"{paths['valuation']}/rerun", rerun)["tasks"]
    api.ask("POST", f"{paths['valuation']}/rerun", {**rerun, "confirm": [task["task_id"] for task in listed]})
    statements = f"/api/executions/?task_id={listed[-1]['task_id']}&status=succeeded"
    wait_for(api, statements, lambda page: len(page["items"]) == 2)

    business_days = {"calendar": "bank", "roll": "previous", "offset": -2}
    moved = {"type": "cron", "expression": "0 18 L * *", "business_days": business_days}
    run_task(api, create_task(api, "month end", trigger=moved, start_at=FAR_FUTURE, **dates), date=str(date - 9 * DAY))
    return period


def upload(api: Api, task: str, name: str, content: str) -> Json:
    headers = {"Authorization": f"Bearer {api.token}", "Content-Type": "application/octet-stream"}
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", api.port, timeout=60)) as connection:
        connection.request("POST", f"{task}/files?filename={name}", content.encode(), headers)
        response = connection.getresponse()
        body: Json = json.load(response)
    if response.status >= 300:
        raise SystemExit(f"the upload of {name} gets {response.status}: {body}")
    return body


def fill_waits(api: Api) -> None:
    """Stores ended waits and polls, an open poll, and an open wait whose run has a file, a secret and a member."""
    second_try = script("test -e tried || { touch tried; exit 1; }")
    steps = [
        {"name": "pause", "wait": "1s"},
        {"name": "midnight", "wait": {"until": "00:00"}},
        {"name": "poll", "poll": {"every": "1s", "within": "1h", "fail_if": "failure.exit_code == 2"}, **second_try},
    ]
    # The midnight after the scheduled time of an earlier date is over.
    earlier = datetime.datetime.now(datetime.UTC).date() - 2 * DAY
    run_task(api, create_task(api, "patient", workspace=True, steps=steps), date=str(earlier))

    poll = {"name": "delivered", "poll": {"every": "30d", "within": "300d"}, **script("echo not yet; exit 1")}
    inbox = api.ask("POST", f"{create_task(api, 'inbox', steps=[poll])}/run")
    wait_for(api, f"/api/runs/{inbox['id']}", lambda run: run["steps"][0]["status"] == "retrying")

    api.ask("PUT", "/api/pools/environments", {"members": ["blue", "green"]})
    parameters = {
        "order": {"type": "string"},
        "orders": {"type": "file"},
        "password": {"type": "string", "secret": True},
    }
    payment = {"event": "paid", "filter": "event.payload.order == parameters.order", "within": "300d"}
    ship = result_script(
        orders='$(cat "$PARAM_ORDERS")',
        password=f'$(test "$PARAM_PASSWORD" = "{PASSWORD}" && echo same)',
        member="$ESCAPEMENT_RUN_MEMBER_ENVIRONMENTS",
        payer="$PAYER",
    )
    steps = [
        {"name": "paid", "wait": payment},
        {"name": "ship", "env": {"PAYER": "{{steps.paid.result.payload.payer}}"}, **ship},
    ]
    resources = {"environments": 1}
    shipment = create_task(api, "shipment", parameters=parameters, resources=resources, steps=steps, **RESTORABLE)
    values = {"order": "A7", "orders": upload(api, shipment, "orders.csv", ORDERS), "password": PASSWORD}
    started = api.ask("POST", f"{shipment}/run", {"parameters": values})
    wait_for(api, f"/api/runs/{started['id']}", lambda run: run["steps"][0]["execution_id"])


def fill_steps(api: Api) -> None:
    """Stores reusable steps, a file from a predecessor, and the new fields of programs, calls and checkouts."""
    inputs = {"uses": "./steps/greet.yaml", "with": {"text": "{{task.name}} ü", "to": ["ann", "bob"]}}
    greeting = result_script(text="$INPUT_TEXT", to="$INPUT_TO__1")
    run_task(api, create_task(api, "greet", path=["/usr/local/bin"], **inputs, **greeting))

    fetch = create_task(api, "fetch", **script("echo tea > orders.csv", artifacts=["orders.csv"]))
    orders = {"orders": {"type": "file", "from": "/tasks/fetch/artifacts/orders.csv"}}
    after = {"type": "after", "tasks": ["fetch"]}
    count = create_task(api, "count", trigger=after, parameters=orders, **script('grep tea "$PARAM_ORDERS"'))
    run_task(api, fetch)
    wait_for(api, f"/api/executions/?task_id={count.rpartition('/')[2]}&status=succeeded", lambda page: page["items"])

    # These never run, because they need an agent or a server.
    secret = "{{secrets.database}}"
    query = script("psql --version", image="postgres", limits={"cpus": 1.5})
    checkout = {"git": "git@git.invalid:shop.git", "lfs": True, "submodules": True, "ssh_key": secret}
    checkout["known_hosts"] = "git.invalid ssh-ed25519 AAAA"
    create_task(api, "query", hosts={"names": ["web-1"]}, workspace=checkout, **query)
    call = {"type": "http", "base_url": "{{parameters.server}}", "url": "/jobs"}
    create_task(api, "call a server", parameters={"server": {"type": "string"}}, action=call)


def fill_corrections(api: Api) -> None:
    """Stores a run that was retried with another value and the latest definition, and a change of its task's owner."""

    def definition(version: str) -> Json:
        load = script(f'echo "{version} $PARAM_REGION"; test "$PARAM_REGION" = eu')
        steps = [{"name": "extract", "action": NOOP}, {"name": "load", **load}]
        return {"parameters": {"region": {"type": "string", "default": "us"}}, "steps": steps}

    task = create_task(api, "corrected", **definition("old"))
    failed = run_task(api, task, "failed")
    api.ask("PUT", task, {"name": "corrected", "trigger": {"type": "manual"}, **definition("new")})
    api.ask("POST", f"/api/runs/{failed['id']}/retry", {"latest": True, "parameters": {"region": "eu"}})
    wait_for(api, f"/api/runs/{failed['id']}", lambda run: run["status"] == "succeeded")

    api.ask("PUT", f"{task}/owner", {"owner": "key:ci"})


def fill_alerts(api: Api) -> None:
    """Stores alert rules on short runs, trends and hosts. None is raised: that would depend on the machine's speed."""
    scope = {"tasks": {"names": ["greet"]}}
    rules = {
        "too-quick": {"figure": "duration", "short": True, **scope},
        "slower": {"figure": "duration", "limit": "2h", "within": "14d", **scope},
        "growing": {"figure": "result", "pointer": "/used", "above": 950, "within": "7d", **scope},
        "host-load": {"figure": "host_load", "limit": 10000.5},
        "host-memory": {"figure": "host_memory_free", "limit": 1},
        "host-disk": {"figure": "host_disk_free", "limit": 1},
    }
    for name, rule in rules.items():
        api.ask("PUT", f"/api/alerts/{name}", rule)


def task_paths(api: Api) -> dict[str, str]:
    return {task["name"]: f"/api/scheduled-tasks/{task['id']}" for task in api.all("/api/scheduled-tasks/")}


def answers(api: Api, period: Period) -> Json:
    """The responses that only format 25 has. `released.py` compares the tasks, runs, pools, calendars and alerts."""
    ledger = api.ask("GET", ledger_path(period))
    del ledger["as_of"]

    paths = task_paths(api)
    return {
        "period": period,
        "ledger": ledger,
        "unhealthy": {item["task_name"]: item for item in api.ask("GET", "/api/ledger/health")["unhealthy"]},
        "month ends": api.ask("GET", f"{paths['month end']}/next?count=12")["fires"],
        "owned tasks": api.all("/api/owners/key:ci/tasks"),
    }


def broken_uses(api: Api, period: Period) -> Iterator[str]:
    """Uses the data that no response shows. Yields what fails."""
    paths = task_paths(api)
    yield from broken_join(api, period, paths)
    yield from broken_wait(api, paths)
    if (result := run_task(api, paths["greet"])["result"]) != {"text": "greet ü", "to": "bob"}:
        yield f"the reusable step does not get its inputs: {result}"


def last_execution(api: Api, task: str) -> Json:
    """Waits until the task has an execution, and returns the latest one that is not a step."""
    path = f"/api/executions/?task_id={task.rpartition('/')[2]}"
    executions: list[Json] = wait_for(api, path, lambda page: page["items"])["items"]
    return next(one for one in executions if not one["step"])


def ended(api: Api, execution: str) -> Json:
    return wait_for(api, f"/api/executions/{execution}", lambda one: one["status"] in FINAL)


def broken_join(api: Api, period: Period, paths: dict[str, str]) -> Iterator[str]:
    """Repairs `orders`. The join must then run for the recorded date, with the recorded result of `prices`."""
    task = api.ask("GET", paths["orders"])
    kept = {field: task[field] for field in ("name", "trigger", "end_at", "labels")}
    api.ask("PUT", paths["orders"], {**kept, "action": NOOP})
    api.ask("POST", f"/api/executions/{last_execution(api, paths['orders'])['id']}/retry", {"latest": True})

    date = datetime.date.fromisoformat(period["business_date"])
    settlement = ended(api, last_execution(api, paths["settlement"])["id"])
    if settlement["result"] != {"date": str(date), "previous": str(date - 2 * DAY)}:
        yield f"the join does not run for {date}: {settlement['result'] or settlement['error']}"
        return
    wait_for(api, ledger_path(period), lambda ledger: ledger["totals"]["problems"] == 0)


def broken_wait(api: Api, paths: dict[str, str]) -> Iterator[str]:
    """Ends the open wait. The next step must get the matching event, and the run's file, secret and member."""
    run = last_execution(api, paths["shipment"])
    for order, payer in (("B8", "bob"), ("A7", "ann")):
        api.ask("POST", "/api/events/", {"name": "paid", "payload": {"order": order, "payer": payer}})
    ended(api, run["id"])

    ship = api.ask("GET", f"/api/runs/{run['id']}")["steps"][-1]["execution_id"]
    result = ended(api, ship)["result"] if ship else None
    if result != {"orders": ORDERS, "password": "same", "member": "blue", "payer": "ann"}:
        yield f"the run that has waited does not continue with its values: {result}"
