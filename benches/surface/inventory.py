"""Lists the product's routes, pages and commands, and finds those that have no case."""

import re
import subprocess
from contextlib import ExitStack
from pathlib import Path

from node import Launcher
from scenarios import Scenario, Step

ROUTE_TABLES = Path(__file__).resolve().parents[2] / "crates/dashboard/src/routes"


def api_routes(launcher: Launcher, scratch: Path) -> set[str]:
    with ExitStack() as stack:
        paths = launcher.start_alone(stack, scratch / "inventory").call("GET", "/openapi.json")["paths"]
    return {f"{method.upper()} {path}" for path, methods in paths.items() for method in methods}


def pages() -> set[str]:
    tables = "".join(path.read_text() for path in ROUTE_TABLES.glob("*.rs"))
    return {f"{method} {path}" for method, path in re.findall(r'page!\(\s*(\w+) "([^"]+)"', tables)}


def commands(launcher: Launcher, scratch: Path) -> set[str]:
    """The commands of the manual pages, except the groups that need a subcommand."""
    subprocess.run([launcher.binary, "man", scratch / "man"], check=True, stdout=subprocess.DEVNULL)
    manuals = (path.read_text().replace("\\-", "-") for path in (scratch / "man").iterdir())
    synopses = (re.findall(r"\.SH SYNOPSIS\n\\fB(.*?)\\fR(.*)", manual)[0] for manual in manuals)
    return {command for command, usage in synopses if "<\\fIsubcommands" not in usage}


def subject_of(step: Step, surface: set[str]) -> str | None:
    """The command with the longest name, or the route with the earliest literal segments, that the step matches."""
    if step.is_command:
        names = (name for name in surface if f"{step.text} ".startswith(f"{name} "))
        return max(names, key=len, default=None)

    segments = step.name.partition("?")[0].split("/")
    routes = [
        route
        for route in (name.split("/") for name in surface)
        if len(route) == len(segments)
        and all(part == segment or part.startswith("{") for part, segment in zip(route, segments, strict=True))
    ]
    best = min(routes, key=lambda route: [part.startswith("{") for part in route], default=None)
    return "/".join(best) if best else None


def find_gaps(surface: set[str], scenarios: list[Scenario], exempt: dict[str, str]) -> list[str]:
    subjects = {step.name: subject_of(step, surface) for steps in scenarios for step in steps if step.is_case}
    covered = set(subjects.values())
    return [
        *(f"no case: {name}" for name in sorted(surface - covered - set(exempt))),
        *(f"no such route or command: {name}" for name, subject in subjects.items() if not subject),
        *(f"needless exemption: {name}" for name in exempt if name in covered or name not in surface),
    ]
