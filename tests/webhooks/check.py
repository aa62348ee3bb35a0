#!/usr/bin/env python3
"""Checks a node's webhooks with the official CloudEvents, Standard Webhooks and Stripe libraries.

    check.py BINARY

Starts a node and a receiver, and has a tenant with a non-ASCII name send a test, a failure with long output and an
event without a subject. Then delivers webhooks that the libraries signed to the node's hooks.
Needs the packages in requirements.txt.
"""

import base64
import datetime
import hmac
import http.client
import http.server
import json
import pathlib
import queue
import re
import subprocess
import sys
import tempfile
import threading
import urllib.parse
from typing import Any

from cloudevents.core.bindings.http import HTTPMessage, from_http_event
from standardwebhooks.webhooks import Webhook, WebhookVerificationError
from stripe import WebhookSignature

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "released"))
import released  # type: ignore[import-not-found]  # noqa: E402

TENANT = "müller"
NOTIFICATION = "on.call"
SOURCE = "/tenants/m%C3%BCller/notifications/on.call"
SECRET = "whsec_" + base64.b64encode(b"a fake signing secret, for tests").decode()
WORDY = "set +e; head -c 40000 /dev/zero | tr '\\0' x; echo; echo no such table; exit 1"
DELIVERY_TIMEOUT_SECONDS = 60

received: queue.Queue[HTTPMessage] = queue.Queue()


class Receiver(http.server.BaseHTTPRequestHandler):
    """Accepts and records every request."""

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        received.put(HTTPMessage(dict(self.headers), body))
        self.send_response(204)
        self.end_headers()

    def log_message(self, format: str, *args: Any) -> None:
        """Keeps the access log out of the output."""


def require(holds: object, problem: str) -> None:
    if not holds:
        raise SystemExit(problem)


def next_event(event_type: str, subject: str | None) -> dict[str, Any]:
    """Verifies the next request with both libraries, and returns the data of its event."""
    try:
        request = received.get(timeout=DELIVERY_TIMEOUT_SECONDS)
    except queue.Empty:
        raise SystemExit(f"no {event_type} arrived within {DELIVERY_TIMEOUT_SECONDS} s") from None
    Webhook(SECRET).verify(request.body, request.headers)
    try:
        Webhook(SECRET).verify(request.body + b" ", request.headers)
    except WebhookVerificationError:
        pass
    else:
        raise SystemExit("the signature does not cover the body")
    event = from_http_event(request)
    found = (event.get_type(), event.get_subject(), event.get_source(), event.get_id())
    expected = (event_type, subject, SOURCE, request.headers["webhook-id"])
    require(found == expected, f"expected {expected}, received {found}")
    for header in ("webhook-id", "idempotency-key"):
        value = request.headers[header]
        require(re.fullmatch(r"[ -~]+", value) and "." not in value, f"{header} is not ASCII without dots: {value!r}")
    data = event.get_data()
    if not isinstance(data, dict):
        raise SystemExit(f"the data is not a JSON object: {data!r}")
    print(f"verified: {data['title']}")
    return data


def deliver(url: str, body: str, headers: dict[str, str]) -> int:
    """Posts a webhook, and returns the status of the response."""
    parts = urllib.parse.urlsplit(url)
    connection = http.client.HTTPConnection(parts.netloc, timeout=DELIVERY_TIMEOUT_SECONDS)
    connection.request("POST", parts.path, body.encode(), {"Content-Type": "application/json", **headers})
    return connection.getresponse().status


def signed(verify: str, body: str, age_seconds: int) -> dict[str, str]:
    """Returns the headers with which the sender's library signs a body."""
    at = datetime.datetime.now(datetime.UTC) - datetime.timedelta(seconds=age_seconds)
    seconds = int(at.timestamp())
    if verify == "stripe":
        return {"Stripe-Signature": WebhookSignature.generate_signature_header(body, SECRET, seconds)}
    signature = Webhook(SECRET).sign("msg_1", at, body)
    return {"webhook-id": "msg_1", "webhook-timestamp": str(seconds), "webhook-signature": signature}


def check_hooks(api: Any) -> None:
    """Delivers an altered, an expired, a valid and a retried webhook of almost 1 MiB to each kind of hook."""
    body = json.dumps({"id": "evt_1", "type": "invoice.paid", "note": "ü" * 500_000}, ensure_ascii=False)
    # GitLab's signing tokens follow Standard Webhooks.
    for verify in ("stripe", "standard", "gitlab"):
        url = api.ask("PUT", f"/api/hooks/{verify}", {"verify": verify, "secret": SECRET, "event": "paid"})["url"]
        attempts = [(body + " ", 0), (body, 600), (body, 60), (body, 0)]
        statuses = [deliver(url, sent, signed(verify, body, age)) for sent, age in attempts]
        require(statuses == [401, 401, 202, 200], f"the hook for {verify} responded with {statuses}")
        print(f"verified: deliveries for {verify}")


def check_slack(api: Any) -> None:
    """A command gets a text. A modal gets an empty response, also when it is repeated or ignored."""
    hook = {"verify": "slack", "secret": SECRET, "event": "asked", "types": ["deploy", "view_submission"]}
    url = urllib.parse.urlsplit(api.ask("PUT", "/api/hooks/slack", hook)["url"])
    submitted = {"payload": '{"type": "view_submission", "trigger_id": "1"}'}
    for form in ({"command": "/deploy"}, submitted, submitted, {"payload": '{"type": "view_closed"}'}):
        body = urllib.parse.urlencode(form)
        seconds = int(datetime.datetime.now(datetime.UTC).timestamp())
        signature = hmac.digest(SECRET.encode(), f"v0:{seconds}:{body}".encode(), "sha256").hex()
        headers = {"X-Slack-Request-Timestamp": str(seconds), "X-Slack-Signature": f"v0={signature}"}
        connection = http.client.HTTPConnection(url.netloc, timeout=DELIVERY_TIMEOUT_SECONDS)
        connection.request("POST", url.path, body, {"Content-Type": "application/x-www-form-urlencoded", **headers})
        response = connection.getresponse()
        text = response.read()
        require((response.status, bool(text)) == (200, "command" in form), f"{form}: {response.status} {text!r}")
    require(api.ask("GET", "/api/hooks/slack")["deliveries"] == 2, "a delivery from Slack was not published once")
    print("verified: deliveries for slack")


def main(binary: str) -> None:
    receiver = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Receiver)
    threading.Thread(target=receiver.serve_forever, daemon=True).start()
    with tempfile.TemporaryDirectory() as made, released.Nodes(binary, pathlib.Path(made)) as nodes:
        port = released.one_node(nodes).port
        mint = [nodes.binary, "token", "mint", "--key-file", f"{made}/data/jwt.key", "--subject", "ann"]
        token = subprocess.check_output([*mint, "--tenant", TENANT, "--role", "admin"], text=True)
        api = released.Api(port, token.strip())
        channel = {"type": "webhook", "url": f"http://127.0.0.1:{receiver.server_port}/", "secret": SECRET}
        path = f"/api/notifications/{NOTIFICATION}"
        api.ask("PUT", path, {"events": ["TaskFailed", "CalendarPut"], "channel": channel})

        api.ask("POST", f"{path}/test")
        next_event("TaskFailed", "Test notification from Escapement")

        definition = {"name": "größe", "trigger": {"type": "manual"}, "action": {"type": "process", "shell": WORDY}}
        task = api.ask("POST", "/api/scheduled-tasks/", definition)
        api.ask("POST", f"/api/scheduled-tasks/{task['id']}/run")
        output = next_event("TaskFailed", "größe")["subjects"][0]["output"]
        require(output[-1] == "no such table", f"the final output line is missing: {output}")
        require(max(len(line.encode()) for line in output) <= 1000, "an output line was not shortened")

        api.ask("PUT", "/api/calendars/holidays", {"days": ["2030-12-25"]})
        next_event("CalendarPut", None)

        check_hooks(api)
        check_slack(api)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
