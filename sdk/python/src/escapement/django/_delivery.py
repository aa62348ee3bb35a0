"""Delivers one outbox row.

Invariants: the time of a request is committed before the request is sent. A row that may have started its job is sent
again only while the cluster remembers its idempotency key, or after the cluster has proven that it started nothing.
No lock or transaction is held during a request.
"""

import json
import logging
import time
import uuid
from collections.abc import Mapping
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import Any

from .._app import App
from .._call import Call
from .._client import Client
from .._errors import ApiError, EscapementError
from .._exchange import CODES_WITHOUT_EFFECT, Exchange
from .models import OutboxRow

# The cluster remembers a key for an hour.
RESEND_SECONDS_MAX = 50 * 60
# Covers differences between the nodes' clocks, and a request that is delayed on its way.
LOOKUP_MARGIN_SECONDS = 10 * 60
# Other relays leave a row alone for this long after it is sent.
CLAIM_SECONDS = 15
RETRY_SECONDS_MAX = 60
log = logging.getLogger("escapement")


def cluster_key(key: uuid.UUID) -> str:
    """The idempotency key under which a row is sent."""
    return f"outbox-{key}"


def find_start(client: Client, key: uuid.UUID, since: float, until: float | None = None) -> tuple[str | None, bool]:
    """Returns the execution that a row started between two Unix times, and whether its absence is certain."""
    start = datetime.fromtimestamp(since - LOOKUP_MARGIN_SECONDS, UTC).isoformat()
    end = None if until is None else datetime.fromtimestamp(until + LOOKUP_MARGIN_SECONDS, UTC).isoformat()
    cursor = None
    while True:
        found = client.find_start(idempotency_key=cluster_key(key), from_=start, to=end, cursor=cursor)
        if found["execution_id"] or not (cursor := found["next_cursor"]):
            return found["execution_id"], found["certain"]


class Delivery:
    def __init__(self, app: App, client: Client, row: OutboxRow) -> None:
        self.app = app
        self.client = client
        self.row = row
        # SQLite reuses the id of a row that was rolled back.
        self.stored = OutboxRow.objects.using(row._state.db).filter(id=row.id, idempotency_key=row.idempotency_key)
        self.key = cluster_key(row.idempotency_key)

    def run(self) -> bool:
        """Returns False if the cluster is unavailable, so that further rows need not be tried."""
        try:
            self.deliver()
        except (EscapementError, OSError) as error:
            delay = min(2 ** min(self.row.version, 10), RETRY_SECONDS_MAX)
            self.update(error=_text(error), due_at=time.time() + delay)
            log.warning("%s stays pending, and the relay will try again: %s", self.row, error)
            return isinstance(error, ApiError) and not error.retryable and error.status != 401
        return True

    def deliver(self) -> None:
        # Reading first keeps rows out of doubt during an outage: they are not marked as sent.
        task_id, now = self.probe()
        probed_at = time.time()

        is_in_doubt = False
        if self.row.first_sent_at:
            execution_id, is_certain = self.look_up()
            if execution_id:
                return self.settle(self.execution(execution_id))
            is_in_doubt = not is_certain
            now += time.time() - probed_at
        if is_in_doubt and now - self.row.first_sent_at > RESEND_SECONDS_MAX:
            return self.report_unknown("its idempotency key has expired")

        claimed_until = time.time() + CLAIM_SECONDS
        first_sent_at = self.row.first_sent_at if is_in_doubt else now
        is_claimed = self.update(first_sent_at=first_sent_at, last_sent_at=now, due_at=claimed_until)
        # If this process was suspended meanwhile, another may have delivered the row long ago.
        if is_claimed and time.time() < claimed_until:
            self.send(task_id, is_in_doubt)

    def probe(self) -> tuple[str, float]:
        """Returns the task's id and the cluster's time, so that a wrong clock here cannot double a job."""
        call: Call[Any] = Call(
            "GET", "/api/scheduled-tasks/by-name/{name}", {"name": self.row.task}, {"consistency": "linearizable"}
        )
        task = self.app.tasks.get(self.row.task)
        other_nodes = len(self.client._connection.addresses) - 1
        while True:
            exchange = Exchange(self.client._connection, call)
            try:
                response = self.client._open(exchange)
                break
            except EscapementError as error:
                if error.retryable and other_nodes:
                    other_nodes -= 1
                elif isinstance(error, ApiError) and error.code == "not_found" and task and task._create(self.client):
                    task = None
                else:
                    raise

        date = response.headers.get("Date")
        return exchange.result(response)["id"], parsedate_to_datetime(date).timestamp() if date else time.time()

    def look_up(self) -> tuple[str | None, bool]:
        try:
            return find_start(self.client, self.row.idempotency_key, self.row.first_sent_at, self.row.last_sent_at)
        except ApiError as error:
            # The token may not search, or the node is too old.
            if error.code not in ("forbidden", "not_found"):
                raise
            return None, False

    def execution(self, execution_id: str) -> Mapping[str, Any]:
        try:
            return self.client.get_execution(execution_id, consistency="linearizable")
        except ApiError as error:
            # Executions are pruned sooner than events.
            if error.code not in ("forbidden", "not_found"):
                raise
            return {}

    def send(self, task_id: str, is_in_doubt: bool) -> None:
        body = json.loads(self.row.body)
        start = self.client.run_task_many if "runs" in body else self.client.run_task
        try:
            self.settle(start(task_id, body, idempotency_key=self.key))
        except ApiError as error:
            # The cluster has accepted this key before, from a process with another token.
            if error.code == "idempotency_key_reused":
                return self.settle({})
            # The cluster has recorded the skip under this key, so no earlier request has started the job.
            if error.code == "start_skipped":
                return self.keep(OutboxRow.State.REFUSED, _text(error))

            is_rejected = bool(error.code) and error.status < 500 and not error.retryable
            if not is_in_doubt and (is_rejected or error.code in CODES_WITHOUT_EFFECT):
                self.update(first_sent_at=0, last_sent_at=0)
            if not is_rejected or error.status in (401, 404) or error.code in ("quota_reached", "limit_reached"):
                raise
            # A node validates a request before it looks at the key, so an earlier one may have passed.
            if is_in_doubt:
                return self.report_unknown(f"repeating it was refused ({error})")
            self.keep(OutboxRow.State.REFUSED, _text(error))

    def settle(self, execution: Mapping[str, Any]) -> None:
        if execution.get("status") == "skipped":
            self.keep(OutboxRow.State.REFUSED, f"the start was skipped: {execution['reason']}")
        else:
            self.stored.delete()

    def report_unknown(self, reason: str) -> None:
        sent_at = datetime.fromtimestamp(self.row.first_sent_at, UTC).isoformat(timespec="seconds")
        message = f"its job may have started at {sent_at}: the cluster cannot look it up, and {reason}"
        self.keep(OutboxRow.State.UNKNOWN, _text(message))

    def keep(self, state: str, error: str) -> None:
        if self.update(state=state, error=error):
            log.error('%s is %s: %s. See "manage.py escapement outbox"', self.row, state, error)

    def update(self, **fields: Any) -> bool:
        """Changes the row, unless another process has changed it since it was read."""
        if not self.stored.filter(version=self.row.version).update(version=self.row.version + 1, **fields):
            return False
        self.row.version += 1
        return True


def _text(error: object) -> str:
    # An error can quote a value, and PostgreSQL rejects NUL in text.
    return " ".join(str(error).replace("\0", " ").split())
