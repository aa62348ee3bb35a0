"""Reads the scenarios in `cases/*.txt`.

A scenario is a line and the indented lines after it. Each line is a step:

    METHOD /path BODY        a request, with JSON for the API and an encoded form for a page
    escapement ARGUMENTS     a command
    ~ STEP                   a step that only prepares or cleans up, and is not a case
    given NAME               the steps of the scenario that begins with `define NAME`, as preparation

`$name` is a variable: one of `seed.find_names` or `subjects.Variables`, or one that an earlier step has set.
Options follow a step, each after ` | `:

    NAME=items.0.id          sets a variable to a part of the JSON output
    NAME=/REGEX/             sets it to the first group of a match in the headers or the output
    wait                     repeats the step until it succeeds and sets its variables
    each /REGEX/             repeats a `~` step for every match in the previous output, with the first group as $each
    exit N                   the command may also exit with N, because that is one of its results
    until TEXT               the step has no end, and is timed until it prints this; a command runs on in the background
    form [PAGE]              also sends the fields that the form on this page has filled in
    type TYPE                the request's content type
    key KEY                  the request's idempotency key
    cookie COOKIE            the session, instead of the shared one
    at ADDRESS               another node gets the request or command
    whole                    its input grows with the node, so its time may grow as much
    once                     the scenario is not repeated
"""

import re
from dataclasses import dataclass, field, replace
from pathlib import Path

CASES = Path(__file__).parent / "cases"
# Reads come first, so that they see only the seeded data.
FILES = ["subjects", "reads", "api_writes", "page_writes", "command_writes", "operations"]


@dataclass(frozen=True)
class Step:
    text: str
    is_case: bool
    options: dict[str, str] = field(default_factory=dict)
    captures: dict[str, str] = field(default_factory=dict)

    @property
    def is_command(self) -> bool:
        return self.text.startswith("escapement")

    @property
    def name(self) -> str:
        """A command, or a request without its body."""
        return self.text if self.is_command else " ".join(self.text.split()[:2])


Scenario = list[Step]


def lines_of(name: str) -> list[str]:
    lines = (CASES / f"{name}.txt").read_text().splitlines()
    return [line for line in lines if line.strip() and not line.lstrip().startswith("#")]


def parse_step(line: str) -> Step:
    text, *suffixes = line.split(" | ")
    step = Step(text.removeprefix("~ "), is_case=not text.startswith("~ "))
    for suffix in suffixes:
        if capture := re.fullmatch(r"(\w+)=(.*)", suffix):
            step.captures[capture[1]] = capture[2]
        else:
            option, _, value = suffix.partition(" ")
            step.options[option] = value
    return step


def read_scenarios() -> list[Scenario]:
    scenarios: list[Scenario] = []
    defined: dict[str, Scenario] = {}
    current: Scenario = []
    for line in (line for name in FILES for line in lines_of(name)):
        keyword, _, name = line.strip().partition(" ")
        if keyword == "define":
            current = defined[name] = []
            continue
        if not line.startswith(" "):
            current = []
            scenarios.append(current)
        if keyword == "given":
            current += [replace(step, is_case=False) for step in defined[name]]
        else:
            current.append(parse_step(line.strip()))
    return scenarios


def read_exemptions() -> dict[str, str]:
    """The routes and commands without a case, and the reason for each."""
    return {name: reason for name, _, reason in (line.partition(" | ") for line in lines_of("exempt"))}
