#!/usr/bin/env python3
"""Times every command, API route and page, and the main calls of both SDKs, on a small and a ten times larger node.

Fails if a route, page or command has no case, or if a case does not succeed. Prints one JSON object for each case, and
the rankings on standard error. Needs libfaketime, and npm and pip for the SDKs. `scenarios.py` explains the cases.
"""

import argparse
import json
import re
import shutil
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent))
import inventory  # noqa: E402
import tables  # noqa: E402
from node import Failure, Launcher, free_addresses  # noqa: E402
from runner import Runner, Sample  # noqa: E402
from scenarios import Scenario, read_exemptions, read_scenarios  # noqa: E402
from sdks import time_sdks  # noqa: E402
from seed import seed  # noqa: E402
from subjects import Site, write_inputs  # noqa: E402

SMALL_TASKS = 2_000
FACTOR = 10
RANKED = 40
LOGGED_MS_MIN = 1_000
# A scenario is not repeated after it has taken this long for each repetition that was asked for.
REPEAT_SECONDS = 0.4

Samples = dict[str, list[Sample]]


def log(message: str) -> None:
    print(message, file=sys.stderr, flush=True)


def run_scenarios(site: Site, scenarios: list[Scenario], repeats: int, failures: list[str]) -> Samples:
    runner = Runner(site)
    samples: Samples = defaultdict(list)
    for scenario in scenarios:
        deadline = time.monotonic() + REPEAT_SECONDS * repeats
        try:
            for _ in range(1 if any("once" in step.options for step in scenario) else repeats):
                for name, sample in runner.run(scenario).items():
                    samples[name].append(sample)
                    if sample.ms > LOGGED_MS_MIN:
                        log(f"{sample.ms:,.0f} ms: {name}")
                if time.monotonic() > deadline:
                    break
        except Failure as failure:
            failures.append(str(failure))
            log(f"failed: {failure}")
        # A write may leave work behind, which must not count for the next case.
        if len(scenario) > 1:
            site.node.wait_until_idle()
    return samples


def measure(
    launcher: Launcher, size: int, scenarios: list[Scenario], options: argparse.Namespace, failures: list[str]
) -> Samples:
    """Runs the scenarios on a copy of the seeded node, which it seeds first if necessary."""
    kept = launcher.keys.parent
    seeded = kept / f"{size}-tasks-{options.days}-days"
    if not (seeded / "names.json").exists():
        started = time.monotonic()
        shutil.rmtree(seeded, ignore_errors=True)
        seeded.mkdir()
        seed(launcher, seeded, size, options.days)
        log(f"seeded {size:,} tasks in {time.monotonic() - started:.0f} s")

    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        write_inputs(directory, size)
        node = launcher.start_alone(stack, shutil.copytree(seeded / "data", directory / "node"))
        # The first report builds the rollups, which the node would otherwise do during some other case.
        node.call("GET", "/api/report?period=30d")
        node.wait_until_idle()
        executions = node.call("GET", "/api/executions/count")["count"]
        log(f"timing {size:,} tasks with {executions:,} executions, on process {node.process.pid}")

        site = Site(launcher, node, size, seeded, directory)
        samples = run_scenarios(site, scenarios, options.repeats, failures)
        if re.search(options.only, "SDK"):
            try:
                samples |= time_sdks(site, kept / "sdks", options.repeats)
            except Failure as failure:
                failures.append(str(failure))
        return samples


def report(name: str, by_size: list[Samples], reads_everything: bool) -> tables.Report:
    """`excess` is the growth of the time, divided by that of the output or the input, whichever is larger."""
    ms = [statistics.median_low(sample.ms for sample in samples[name]) for samples in by_size]
    sizes = [statistics.median_low(sample.bytes for sample in samples[name]) for samples in by_size]
    growth = ms[-1] / ms[0]
    allowed = max(sizes[-1] / max(sizes[0], 1), FACTOR if reads_everything and len(by_size) > 1 else 1)
    return {
        "case": name,
        "small_ms": round(ms[0], 2),
        "large_ms": round(ms[-1], 2),
        "first_ms": round(by_size[-1][name][0].ms, 2),
        "small_bytes": sizes[0],
        "large_bytes": sizes[-1],
        "growth": round(growth, 2),
        "excess": round(growth / allowed, 2),
    }


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--check", action="store_true", help="only check that everything has a case")
    parser.add_argument("--only", default="", metavar="REGEX", help="time only the matching cases; `SDK` for the SDKs")
    parser.add_argument("--scale", type=float, default=1, help=f"the small node has {SMALL_TASKS} tasks times this")
    parser.add_argument("--node", choices=["small", "large"], help="use only this node")
    parser.add_argument("--days", type=int, default=30, help="days of history; default: %(default)s")
    parser.add_argument("--repeats", type=int, default=3, help="default: %(default)s, and fewer of a slow case")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep the seeded data here, and use it again")
    parser.add_argument("--ports", type=int, metavar="FIRST", help="use 100 ports from this one, instead of any")
    return parser.parse_args()


def main() -> None:
    options = parse_options()
    scenarios = read_scenarios()
    exempt = read_exemptions()
    failures: list[str] = []

    with tempfile.TemporaryDirectory() as temporary:
        scratch = Path(temporary)
        keys = (options.keep or scratch).resolve() / "keys"
        launcher = Launcher(options.binary.resolve(), keys, free_addresses(options.ports))
        launcher.write_keys()

        surface = inventory.api_routes(launcher, scratch) | inventory.pages() | inventory.commands(launcher, scratch)
        if gaps := inventory.find_gaps(surface, scenarios, exempt):
            sys.exit("\n".join([*gaps, "The cases are in benches/surface/cases."]))
        log(f"{len(surface) - len(exempt)} of {len(surface)} routes, pages and commands have a case")
        if options.check:
            return

        steps = [step for scenario in scenarios for step in scenario]
        chosen = {step.name for step in steps if step.is_case and re.search(options.only, step.name)}
        scenarios = [scenario for scenario in scenarios if any(it.is_case and it.name in chosen for it in scenario)]
        small = round(SMALL_TASKS * options.scale)
        sizes = [size for node, size in [("small", small), ("large", small * FACTOR)] if options.node in (None, node)]
        by_size = [measure(launcher, size, scenarios, options, failures) for size in sizes]

    whole = {step.name for step in steps if "whole" in step.options}
    names = [name for name in by_size[0] if name in by_size[-1] and (name in chosen or "SDK" in name)]
    reports = [report(name, by_size, name in whole) for name in names]
    for line in reports:
        print(json.dumps(line))
    log(tables.surface(reports, RANKED))
    log(tables.table(["not timed", "reason"], [[f"`{name}`", reason] for name, reason in exempt.items()]))
    if failures:
        sys.exit("\n".join(["These cases failed:", *failures]))


if __name__ == "__main__":
    main()
