"""The step `mail`, against aiosmtpd. Python's `email` reads what arrives."""

import asyncio
import contextlib
import email
import email.policy
import json
import logging
import re
import ssl
import threading
from collections.abc import Iterator
from email.message import EmailMessage
from typing import Any

import yaml
from aiosmtpd.controller import Controller
from aiosmtpd.smtp import SMTP, AuthResult, Envelope

from steps.harness import HOSTILE, ROOT, Outcome, Terminal, apply, free_address, put_secret, run, try_task, wait_until

LOGIN = "ann:p%40ss%20word"
INPUTS = {"server": "{{secrets.smtp}}", "from": "j@example.com", "to": ["jo@example.com"], "subject": "Sales"}


class Mailbox:
    """Accepts mail for everybody but `nobody`."""

    def __init__(self) -> None:
        self.envelopes: list[Envelope] = []

    async def handle_RCPT(self, _server: object, _session: object, envelope: Envelope, address: str, _: object) -> str:
        if address.startswith("nobody"):
            return "550 no such user"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, _server: object, _session: object, envelope: Envelope) -> str:
        self.envelopes.append(envelope)
        return "250 OK"

    def messages(self) -> list[EmailMessage]:
        return [email.message_from_bytes(envelope.original_content or b"", policy=email.policy.default)
                for envelope in self.envelopes]


def authenticate(*arguments: Any) -> AuthResult:
    return AuthResult(success=tuple(arguments[-1]) == (b"ann", b"p@ss word"), handled=False)


@contextlib.contextmanager
def mail_server(mailbox: Mailbox, **options: Any) -> Iterator[str]:
    # The server would log a refused handshake with a traceback.
    logging.getLogger("mail.log").disabled = True
    address = free_address()
    server = Controller(mailbox, "127.0.0.1", int(address.split(":")[1]), server_hostname="localhost",
                        ready_timeout=60, authenticator=authenticate, **options)
    server.start()
    try:
        yield address
    finally:
        server.stop()


def send(terminal: Terminal, url: str, env: dict[str, str] | None = None, /, **inputs: object) -> Outcome:
    return try_task(terminal, {"uses": "mail", "with": INPUTS | inputs, "env": env or {}}, secrets={"smtp": url})


def assert_sent(outcome: Outcome) -> None:
    assert outcome.succeeded and "the server has accepted the mail" in outcome.log, outcome.log


def content(terminal: Terminal) -> None:
    files = {"März.bin": bytes(range(256)), 'a "b"\nBcc: c.csv': b"a,b\n.\n1,2\r\n", "empty.pdf": b""}
    for name, data in files.items():
        (terminal.directory / name).write_bytes(data)
    subject = "Verkäufe  " * 9 + "=?utf-8?q?x?=\nBcc: eve@example.com"
    copies = [f"reader-{number}@example.com" for number in range(60)]

    mailbox = Mailbox()
    with mail_server(mailbox, enable_SMTPUTF8=False) as address:
        assert_sent(send(terminal, f"smtp://{address}", subject=subject, body=HOSTILE, cc=copies,
                         to=["Doe, Jo <jo@example.com>", "al@müller.example"],
                         bcc=["hidden@example.com", "jo@example.com"],
                         attachments=[terminal.directory / name for name in files],
                         **{"from": "Jürgen <j@example.com>"}))
        assert_sent(send(terminal, f"smtp://{address}", body="<p>zwölf</p>", html=True))

    envelope = mailbox.envelopes[0]
    assert envelope.rcpt_tos == ["jo@example.com", "al@xn--mller-kva.example", *copies, "hidden@example.com"]
    assert b"hidden" not in (envelope.original_content or b"")
    message, page = mailbox.messages()
    assert (message["Subject"], message["From"]) == (subject.replace("\n", " "), "Jürgen <j@example.com>")
    assert message["To"] == '"Doe, Jo" <jo@example.com>, al@xn--mller-kva.example'
    assert (message["Cc"], message["Bcc"], message["Auto-Submitted"]) == (", ".join(copies), None, "auto-generated")
    assert message["Date"].datetime and not any(part.defects for part in message.walk())

    body, *attachments = message.iter_parts()
    assert body.get_content() == HOSTILE + "\n"
    assert {part.get_filename(): part.get_payload(decode=True) for part in attachments} == files
    types = [part.get_content_type() for part in attachments]
    assert types == ["application/octet-stream", "text/csv", "application/pdf"]
    (body,) = page.iter_parts()
    assert (body.get_content_type(), body.get_content()) == ("text/html", "<p>zwölf</p>\n")


def refusals(terminal: Terminal) -> None:
    mailbox = Mailbox()
    with mail_server(mailbox, data_size_limit=2_000) as address:
        url = f"smtp://{address}"
        send(terminal, url, cc=["nobody@example.com"], bcc=["nobody.else@example.com"]).assert_failed(
            "… nobody@example.com … 550 … no such user … nobody.else@example.com … nobody got the mail …")
        send(terminal, url, body="x" * 3_000).assert_failed("… 552 …")
        send(terminal, url, cc=["a@example.com, B <b@example.com>"]).assert_failed("… cc: expected one address …")
        send(terminal, url, attachments=["missing.csv"]).assert_failed("… missing.csv … workspace …")
        send(terminal, f"{url}?tsl=required").assert_failed("… the only option is `tls` …")
    assert not mailbox.envelopes


def encryption(terminal: Terminal) -> None:
    terminal.check("openssl req -x509 -newkey ed25519 -nodes -subj /CN=mail -keyout key -out cert "
                   "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE")
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(terminal.directory / "cert", terminal.directory / "key")
    trusting = {"SSL_CERT_FILE": str(terminal.directory / "cert")}

    mailbox = Mailbox()
    with mail_server(mailbox, auth_required=True, tls_context=tls) as address:
        send(terminal, f"smtp://{LOGIN}@{address}").assert_failed("… certificate … SSL_CERT_FILE …")
        send(terminal, f"smtp://ann:wrong@{address}", trusting).assert_failed("… 535 …")
        assert_sent(send(terminal, f"smtp://{LOGIN}@{address}", trusting))
        assert_sent(send(terminal, f"smtp://{LOGIN}@{address}?tls=unverified"))
    with mail_server(mailbox, ssl_context=tls) as address:
        assert_sent(send(terminal, f"smtps://{address}", trusting))
    with mail_server(mailbox, auth_required=True, auth_require_tls=False) as address:
        for query in ("", "?tls=opportunistic"):
            send(terminal, f"smtp://{LOGIN}@{address}{query}").assert_failed("… does not offer STARTTLS …")
        assert_sent(send(terminal, f"smtp://{LOGIN}@{address}?tls=off"))
    assert len(mailbox.envelopes) == 4


def parameters(terminal: Terminal) -> None:
    """Runs the manual's example, and attaches an uploaded file."""
    example = re.findall(r"^```yaml\n(.*?)^```", (ROOT / "docs/guides/mail.md").read_text(), re.M | re.S)[0]
    (terminal.directory / "Q1 sales.csv").write_text("1,2\n")
    declared = {"report": {"type": "file"}, "readers": {"type": "array", "default": []}}

    mailbox = Mailbox()
    with mail_server(mailbox) as address:
        put_secret(terminal, "smtp", f"smtp://{address}")
        run(terminal, "… for 3 recipients … succeeded", """--param 'readers=["a@example.com", "b@example.com"]'""",
            **yaml.safe_load(example) | {"name": "job"})
        run(terminal, "… succeeded", "--param 'report=Q1 sales.csv'", parameters=declared, uses="mail",
            **{"with": INPUTS | {"cc": ["{{parameters.readers}}"], "attachments": ["{{parameters.report}}"]}})
        run(terminal, "… there is no recipient … failed …", "--param 'report=Q1 sales.csv'", parameters=declared,
            uses="mail", **{"with": INPUTS | {"to": ["{{parameters.readers}}"]}})

    assert mailbox.envelopes[0].rcpt_tos == ["a@example.com", "b@example.com", "archive@example.com"]
    names = [part.get_filename() for message in mailbox.messages() for part in message.iter_attachments()]
    assert names == ["disks.txt", "Q1 sales.csv"]


class Unreliable(Mailbox):
    """Defers the first mail, and hangs up instead of confirming `QUIT`."""

    async def handle_DATA(self, _server: object, _session: object, envelope: Envelope) -> str:
        self.envelopes.append(envelope)
        return "451 try again" if len(self.envelopes) == 1 else "250 OK"

    async def handle_QUIT(self, server: SMTP, _session: object, _envelope: object) -> str:
        assert server.transport
        server.transport.close()
        return "421 gone"


class Slow(Mailbox):
    """Confirms a mail only when the check says so."""

    def __init__(self) -> None:
        super().__init__()
        self.confirms = threading.Event()

    async def handle_DATA(self, _server: object, _session: object, envelope: Envelope) -> str:
        self.envelopes.append(envelope)
        await asyncio.to_thread(self.confirms.wait, 120)
        return "250 OK"


def interruptions(terminal: Terminal) -> None:
    task: dict[str, Any] = {"uses": "mail", "with": INPUTS}
    unreliable = Unreliable()
    with mail_server(unreliable) as address:
        put_secret(terminal, "smtp", f"smtp://{address}")
        run(terminal, "… 451 … succeeded", retry={"max_attempts": 3, "initial_delay": "100ms"}, **task)
    first, second = unreliable.messages()
    assert first["Message-ID"] == second["Message-ID"] is not None

    slow = Slow()
    with mail_server(slow) as address:
        put_secret(terminal, "smtp", f"smtp://{address}")
        apply(terminal, kill_grace="60s", **task)
        started = json.loads(terminal.run("escapement task run job -o json")[1])["id"]
        wait_until("the mail", lambda: slow.envelopes)
        terminal.check(f"escapement execution cancel {started}")
        wait_until("the step's message",
                   lambda: "may still be delivered" in terminal.run(f"escapement execution logs {started}")[1])
        slow.confirms.set()
        wait_until("the confirmation",
                   lambda: "has accepted the mail" in terminal.run(f"escapement execution logs {started}")[1])
    assert slow.messages()[0]["Message-ID"] != first["Message-ID"]


CHECKS = [content, refusals, encryption, parameters, interruptions]
