"""Runs the steps of a scenario, and times them."""

import http.client
import json
import os
import re
import shlex
import subprocess
import tempfile
import threading
import time
from contextlib import ExitStack, closing
from string import Template
from typing import NamedTuple
from urllib.parse import parse_qsl, urlencode

from forms import filled_fields
from node import WAIT_SECONDS_MAX, Failure, wait
from scenarios import Scenario, Step
from subjects import Site, Variables

FORM = "application/x-www-form-urlencoded"
CONDITION_SECONDS_MAX = 20


class Sample(NamedTuple):
    ms: float
    bytes: int


class Result(NamedTuple):
    seconds: float
    output: bytes
    headers: str = ""


def extract(result: Result, selector: str) -> str:
    try:
        if selector.startswith("/"):
            return str(re.findall(selector[1:-1], result.headers + result.output.decode())[0])
        value = json.loads(result.output)
        for key in selector.split("."):
            value = value[int(key) if key.isdigit() else key]
        return str(value)
    except (LookupError, TypeError, ValueError):
        raise Failure(f"no {selector} in {result.output[:600]!r}") from None


class Runner:
    def __init__(self, site: Site) -> None:
        self.site = site
        with closing(http.client.HTTPConnection(site.node.member.api)) as connection:
            connection.request("POST", "/sign-in", urlencode({"token": site.launcher.mint()}), {"Content-Type": FORM})
            cookies = connection.getresponse().headers.get_all("Set-Cookie", [])
        self.cookie = "; ".join(cookie.partition(";")[0] for cookie in cookies)

    def request(self, text: str, options: dict[str, str]) -> Result:
        method, path, body = [*text.split(" ", 2), ""][:3]
        if "form" in options:
            page = self.request(f"GET {options['form'] or path}", {}).output.decode()
            body = urlencode(filled_fields(page, path.partition("?")[0]) | dict(parse_qsl(body)))
        if path.startswith(("/api/", "/metrics", "/hooks/")):
            headers = {"Authorization": f"Bearer {self.site.node.token}", "Content-Type": "application/json"}
        else:
            headers = {"Cookie": options.get("cookie", self.cookie), "Content-Type": FORM}
        if "type" in options:
            headers["Content-Type"] = options["type"]
        if "key" in options:
            headers["Idempotency-Key"] = options["key"]

        address = options.get("at", self.site.node.member.api)
        with closing(http.client.HTTPConnection(address, timeout=WAIT_SECONDS_MAX)) as connection:
            connection.connect()
            started = time.perf_counter()
            connection.request(method, path, body.encode() or None, headers)
            response = connection.getresponse()
            output = b"" if "until" in options else response.read()
            while options.get("until", "").encode() not in output:
                if not (line := response.readline()):
                    raise Failure(f"ended with {response.status}: {output[-600:]!r}")
                output += line
            seconds = time.perf_counter() - started

        location = response.headers.get("Location", "")
        if response.status >= http.HTTPStatus.BAD_REQUEST or location.startswith("/sign-in?"):
            shown = re.sub(r"(?s)^.*<main[^>]*>|<[^>]*>", " ", output.decode(errors="replace"))
            raise Failure(f"returned {response.status} {location}: {' '.join(shown.split())[:600]}")
        return Result(seconds, output, str(response.headers))

    def command(self, text: str, options: dict[str, str], stack: ExitStack) -> Result:
        directory = str(self.site.directory)
        environment = {
            "PATH": os.environ["PATH"],
            "HOME": directory,
            "EDITOR": "sed -i s/before/after/",
            "ESCAPEMENT_ADDRESS": f"http://{options.get('at', self.site.node.member.api)}",
            "ESCAPEMENT_TOKEN": self.site.node.token,
        }
        arguments = [str(self.site.launcher.binary), *shlex.split(text)[1:]]
        # Files, because a pipe would time the reader too.
        output, errors = (stack.enter_context(tempfile.TemporaryFile(dir=directory)) for _ in range(2))

        def printed() -> bytes:
            return b"".join(os.pread(it.fileno(), os.fstat(it.fileno()).st_size, 0) for it in (output, errors))

        started = time.perf_counter()
        process = subprocess.Popen(
            arguments, cwd=directory, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=errors
        )
        stack.enter_context(process)
        stack.callback(process.terminate)
        if "until" in options:
            text = options["until"]
            wait(lambda: process.poll() is not None or text.encode() in printed(), text, CONDITION_SECONDS_MAX)
        else:
            # `wait` with a timeout polls, which would round the time up.
            watchdog = threading.Timer(WAIT_SECONDS_MAX, process.kill)
            watchdog.start()
            process.wait()
            watchdog.cancel()
        seconds = time.perf_counter() - started

        if process.returncode not in (None, 0, int(options.get("exit", 0))):
            raise Failure(f"exited with {process.returncode}: {printed()[-600:].decode(errors='replace')}")
        # A rejected command also exits with 1, but prints no result.
        if process.returncode and not os.fstat(output.fileno()).st_size:
            raise Failure(f"printed only an error: {printed()[-600:].decode(errors='replace')}")
        return Result(seconds, printed())

    def run_step(self, step: Step, variables: Variables) -> Result:
        text = Template(step.text).substitute(variables)
        options = {name: Template(value).substitute(variables) for name, value in step.options.items()}
        deadline = time.monotonic() + (CONDITION_SECONDS_MAX if "wait" in options else 0)
        while True:
            try:
                if step.is_command:
                    result = self.command(text, options, variables.stack)
                else:
                    result = self.request(text, options)
                variables.update({name: extract(result, selector) for name, selector in step.captures.items()})
                return result
            except (Failure, OSError, http.client.HTTPException) as error:
                if time.monotonic() > deadline:
                    raise Failure(f"{step.name}: {error}") from None
                time.sleep(0.01)

    def run(self, scenario: Scenario) -> dict[str, Sample]:
        """Runs a scenario once, with new subjects."""
        samples = {}
        with ExitStack() as stack:
            variables = Variables(self.site, stack)
            result = Result(0, b"")
            for step in scenario:
                if "each" in step.options:
                    for found in re.findall(step.options["each"][1:-1], result.output.decode()):
                        variables["each"] = found
                        self.run_step(step, variables)
                    continue
                result = self.run_step(step, variables)
                if step.is_case:
                    samples[step.name] = Sample(result.seconds * 1000, len(result.output))
        return samples
