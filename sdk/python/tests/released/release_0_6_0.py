"""A program that uses what release 0.6.0 added. Type-checked, never run or edited."""

from typing import assert_type

from escapement import ApiError, App, AsyncClient, Client, Context, models

app = App("shop")


@app.task(overlap="skip", keep_artifacts="7d")
def resize(ctx: Context, photo: str) -> str:
    return photo


def start() -> str | None:
    try:
        resize.run("a.jpg")
    except ApiError as error:
        if error.code != "start_skipped":
            raise
        return str(error.problem["execution_id"])
    return None


def define(client: Client) -> models.Task:
    result: models.ResultSource = "stdout"
    dump: models.ProcessAction = {"type": "process", "program": "", "uses": "./steps/dump.yaml", "result": result}
    dump |= {"credentials": ["login"], "secrets_in_artifacts": ["db"]}
    container: models.ContainerAction = {"type": "container", "image": "postgres", "result": "file"}
    container |= {"credentials": ["login"], "secrets_in_artifacts": ["db"]}
    call: models.HttpAction = {"type": "http", "url": "https://example.com", "secrets_in_artifacts": ["db"]}
    steps: dict[str, models.WorkflowStep] = {
        "yesterday": {"wait": {"task": "settle", "date": "previous"}},
        "choose": {"approval": {"parameters": {"region": {"enum": ["eu", "us"]}}}},
        "dump": {"action": dump, "delivery": "at_least_once"},
        "load": {"action": container},
        "report": {"action": call},
    }
    workflow: models.WorkflowAction = {"type": "workflow", "steps": steps}
    join: models.AfterTrigger = {"type": "after", "tasks": ["prices", "orders"], "by": "order"}
    return client.create_task({"name": "settle", "trigger": join, "action": workflow, "keep_artifacts": "7d"})


def deploy(client: Client, tasks: list[models.TaskDefinition]) -> list[models.ChangedTaskField]:
    pool: models.SettingToPlan = {"kind": "pool", "name": "staging", "labels": {"team": "maps"}}
    wanted: models.TasksToPlan = {"tasks": tasks, "settings": [pool]}
    planned: models.TaskPlans = client.plan_tasks(wanted)
    plan: models.TaskPlanSummary = planned["plans"][0]
    client.apply_tasks({"tasks": tasks, "force": True, "split": True})
    return plan["fields"]


def label_settings(client: Client, channel: models.Channel) -> str | None:
    labels = {"team": "maps"}
    print(client.put_pool("staging", {"capacity": 2, "labels": labels}).get("labels"))
    print(client.put_calendar("bank", {"days": ["12-25"], "labels": labels}).get("labels"))
    print(client.put_notification("maps", {"channel": channel, "labels": labels}).get("labels"))
    secret = client.put_secret("db", {"source": "maps-db", "labels": labels})
    print(secret["labels"])
    return secret.get("source")


def find_problems(client: Client) -> tuple[list[models.AffectedTask], list[models.ProblemRemedy]]:
    task = client.get_task("id", prefer="step-summary")
    print(task.get("cannot_run"), task.get("masked"), task.get("keep_artifacts"))
    for listed in client.list_tasks(prefer="step-summary")["items"]:
        if last := listed["last_execution"]:
            print(last.get("step_summary"))

    page: models.OpenProblemPage = client.list_problems(limit=10)
    problem: models.OpenProblem = page["items"][0]
    print(page["healthy"], problem["kind"], problem["cause"])
    return problem["tasks"], problem["remedies"]


async def is_healthy(client: AsyncClient) -> bool:
    return (await client.list_problems())["healthy"]


def run_again(client: Client) -> list[models.LeftOutOccurrence] | None:
    started = client.run_task("id", {"date": "2027-01-29", "again": True, "regular": True, "replace": True})
    print(started.get("business_date"), started.get("extra"))
    correction: models.RetryCorrection = {"again": True}
    client.start_bulk_operation(correction, action="retry", task_id="id")
    client.retry_execution("id", {"again": True})
    client.retry_run("id", {"from": "load", "again": True})
    skip: models.StepSkip = {"step": "load", "reason": "loaded manually", "again": True}
    assert_type(client.skip_step("id", skip), models.Run)

    backfill = client.backfill_task("id", {"from": "2027-01-01", "to": "2027-01-31", "again": True, "regular": True})
    print(backfill.get("extra"))
    return backfill.get("left_out")


def approve(client: Client) -> models.ApprovalDecision:
    approval = client.get_approval("id")
    print(approval.get("asks_for"), approval.get("title"), approval.get("description"), approval.get("run_number"))
    return client.approve_execution("id", {"parameters": {"region": "eu"}})


def manage_keys(client: Client) -> None:
    rotation: models.WantedRotation = {"overlap": "1h", "expires_in": "90d"}
    print(client.rotate_api_key("deploy", rotation).get("overlap_until"))
    for key in client.list_api_keys()["items"]:
        print(key.get("rotated_at"), key.get("rotated_by"), key.get("suspended_with"), key.get("unconfirmed"))

    suspended: models.KeysToConfirm = {"names": ["deploy"], "users": ["ada"]}
    client.confirm_api_keys(suspended, idempotency_key="k")
    client.revoke_api_key("deploy", stop_tasks=True)


def manage_users(client: Client, secret: str) -> list[models.InvitedUser]:
    invitation: models.WantedInvitation = {"name": "ada", "roles": ["viewer"], "groups": ["maps"], "expires_in": "90d"}
    assert_type(client.invite_user(invitation), models.NewSignInLink)
    link: models.LinkToAccept = {"secret": secret}
    assert_type(client.accept_invitation(link), models.InvitationToken)
    print(client.create_sign_in_link()["link"])

    client.list_owned_tasks("ada", edited=True)
    client.disable_user({"subject": "ada", "keep_keys": ["deploy"], "force": True})
    return client.list_users()["items"]


def log_in(client: Client) -> None:
    pending: models.PendingLogin = client.start_login()
    poll: models.LoginToPoll = {"device_code": pending["device_code"]}
    progress: models.LoginProgress = client.poll_login(poll)
    login = progress.get("login")
    if login and (token := login.get("renewal_token")):
        renewable: models.RenewableLogin = {"renewal_token": token}
        assert_type(client.renew_login(renewable), models.Login)
        client.end_login(renewable)


def operate(client: Client) -> models.InclusionPath:
    effect: models.ResumeEffect | None = client.resume_task("id", skip_missed=True).get("resume_effect")
    day: models.BusinessDay | None = client.explain_task("id").get("business_day")
    published = client.publish_event({"name": "orders.arrived"})
    unstarted: list[models.UnstartedTask] = published["failed"] + published["skipped"]
    imported = client.import_tenant("acme", {"step": "step", "again": True})
    left_out: list[models.LeftOutWork] | None = imported.get("left_out")
    print(effect, day, unstarted, left_out)

    print([artifact["expires_at"] for artifact in client.list_artifacts("id")["items"]])
    print([node.get("history_index") for node in client.get_cluster_status()["nodes"]])
    return client.read_audit_inclusion(seq=7, last=100)
