"""Turns the reports of the benchmark scripts into the tables of benches/README.md."""

import statistics
from collections.abc import Callable
from typing import Any

Report = dict[str, Any]
Row = list[str]

QUEUES = {"escapement": "Escapement", "bullmq": "BullMQ", "graphile": "Graphile Worker", "celery": "Celery"}
# The growth of a faster case is mostly noise.
GROWTH_MS_MIN = 5


def number(value: float) -> str:
    """Formats a measurement with three significant digits."""
    return f"{float(f'{value:.3g}'):,g}"


def median(reports: list[Report], field: str) -> str:
    values = [report[field] for report in reports if report[field] is not None]
    return number(statistics.median(values)) if values else ""


def table(header: Row, rows: list[Row]) -> str:
    return "".join(f"| {' | '.join(row)} |\n" for row in [header, ["---"] * len(header), *rows])


def grouped(reports: list[Report], field: str) -> dict[str, list[Report]]:
    groups: dict[str, list[Report]] = {}
    for report in reports:
        groups.setdefault(report[field], []).append(report)
    return groups


def beside_floor(label: str, value: float, floor: float) -> Row:
    return [label, number(value), number(floor), f"{value / floor:.1f}"]


def jobs(reports: list[Report]) -> str:
    fields = ["per_second", "cpu_us_each", "start_p50_ms", "start_p99_ms", "server_peak_mib"]
    workers, requests = [], []
    for name, runs in grouped(reports, "run").items():
        if "refused" in runs[0]:
            requests.append([name, median(runs, "per_second"), median(runs, "refused")])
            continue
        worker, queue, count = name.rsplit(maxsplit=2)
        figures = [median(runs, field) for field in fields]
        workers.append([f"`{worker}`", QUEUES[queue], f"{int(count):,}", str(len(runs)), *figures])

    header = ["worker", "queue", "jobs", "runs", "per second", "CPU µs per job", "start p50 ms", "p99 ms", "peak MiB"]
    return f"{table(header, workers)}\n{table(['256 clients', 'per second', 'refused'], requests)}"


def bursts(reports: list[Report]) -> str:
    rows = []
    for report in reports:
        # Actix's threads have a bar in their names, which would end the cell.
        shares = {name.replace("|", r"\|"): percent for name, percent in report["threads"].items()}
        busiest, *others = (f"`{name}` {percent:.0f} %" for name, percent in shares.items())
        figures = [number(report[field]) for field in ("per_second", "cpu_us_each", "tail_cpu_us_each", "peak_mib")]
        rows.append([f"`{report['work']}`", f"{report['count']:,}", *figures, busiest, ", ".join(others[:3])])

    header = ["work", "count", "per second", "CPU µs each", "of which in the tail", "peak MiB"]
    return table([*header, "busiest thread", "next threads"], rows)


def endurance(reports: list[Report]) -> str:
    loads, checks = [], []
    for report in reports:
        if "disk_by_kind" in report:
            # A report omits a kind with less than a byte for each job.
            disk = sum(report["disk_by_kind"].get(kind, 0) for kind in ("events", "store"))
            sizes = [number(size) for size in (report["memory_per_job"], disk, report["peak_mib"])]
            loads.append([report["run"], f"{report['jobs']:,}", *sizes, "; ".join(map(number, report["per_second"]))])
        elif "ledger" in report:
            result = "the ledger {ledger}; ready after {ready_seconds:.0f} s, or {of_audit} times `audit verify`"
            checks.append([report["run"], result.format(**report)])
        else:
            units = {"memory_mib": "MiB of memory", "disk_mib": "MiB of disk", "per_second": "jobs per second"}
            halves = [f"{' and '.join(map(number, report[field]))} {unit}" for field, unit in units.items()]
            checks.append(["`levelling`, by halves", "; ".join(halves)])

    header = ["job", "jobs", "memory, bytes each", "`events` and `store`, bytes each", "peak MiB", "per second"]
    return f"{table(header, loads)}\n{table(['check', 'result'], checks)}"


def availability(reports: list[Report]) -> str:
    fields = ["due", "on_time_percent", "longest_gap_seconds", "lost", "doubled"]
    rows = [[f"`{report['task']}`", *(f"{report[field]:,}" for field in fields)] for report in reports]
    return table(["task", "due", "% started within 5 s", "longest gap, s", "lost", "doubled"], rows)


def campaigns(reports: list[Report]) -> str:
    [report] = reports
    times = [
        beside_floor(f"the {name}", report[name]["median_ms"], report["floor"][name]["median_ms"])
        for name in ("page", "trend")
    ]
    sizes = [number(report["bytes"][name] / 1000) for name in ("xml_report", "first_night", "median_night")]
    stored = "A report has {} KB. The first night stores {} KB, and the median night {} KB.\n".format(*sizes)
    return table(["median ms", f"{report['cases']:,} cases", "floor", "ratio"], times) + "\n" + stored


def split(reports: list[Report]) -> str:
    rows = [
        [f"`--by {unit}`, {label}", *(f"{night[field]:.0f} %" for night in nights)]
        for unit, nights in grouped(reports, "by").items()
        for field, label in [("median_excess_percent", "median durations"), ("excess_percent", "that night alone")]
    ]
    later = [f"night {night}" for night in range(2, len(rows[0]))]
    return table(["the slowest shard exceeds the bound by", "night 1, without history", *later], rows)


def failures(reports: list[Report]) -> str:
    rows = [
        [query, *("{median_ms:,} ms, {added_mib} MiB".format(**run) for run in runs)]
        for query, runs in grouped(reports, "query").items()
    ]
    return table(["query", *(f"`{scenario}`" for scenario in grouped(reports, "scenario"))], rows)


def backtest(reports: list[Report]) -> str:
    [report] = reports
    rows = [
        beside_floor(label, report[field], report["floor"][field])
        for field, label in [("seconds", "seconds"), ("peak_mb", "peak MB")]
    ]
    fidelity = (
        "Without the change, the replay gave {same_outcome:,} of {recorded:,} executions their recorded outcome, "
        "and {same_start:,} their start within {tolerance_ms:,} ms.\n"
    )
    return (
        table(["one run", "`apply --backtest`", "floor", "ratio"], rows) + "\n" + fidelity.format(**report["fidelity"])
    )


def rehearse(reports: list[Report]) -> str:
    [report] = reports
    row = [f"{report[field]:,}" for field in ("tasks", "days", "occurrences", "seconds", "peak_mb")]
    return table(["tasks", "days", "occurrences", "seconds", "peak MB"], [row])


def trying(reports: list[Report]) -> str:
    row = [median(reports, field) for field in ("try_ms", "bash_ms", "difference_ms", "difference_max_ms")]
    return table(["`try`, median ms", "`bash`", "difference", "largest difference"], [row])


def sql(reports: list[Report]) -> str:
    [report] = reports
    rows = [[work, *(str(report[work][field]) for field in ("step_s", "psql_s", "ratio", "peak_mib"))]
            for work in ("export", "load")]
    return table([f"{report['rows']:,} rows", "`sql`, seconds", "psql", "ratio", "peak MiB"], rows)


def waits(reports: list[Report]) -> str:
    [report] = reports
    row = beside_floor("% of a core", report["cpu_percent"], report["floor"])
    return table(["one run", f"{report['runs']:,} waiting runs", "floor", "ratio"], [row])


def surface(reports: list[Report], count: int = 15) -> str:
    def head(title: str, field: str, candidates: list[Report]) -> str:
        rows = [
            [f"`{report['case']}`", *(number(report[it]) for it in ("small_ms", "large_ms", "growth", "excess")),
             f"{report['large_bytes']:,}"]
            for report in sorted(candidates, key=lambda report: -report[field])[:count]
        ]
        return table([title, "small, ms", "large, ms", "growth", "excess", "bytes of output"], rows)

    grown = [report for report in reports if report["large_ms"] - report["small_ms"] >= GROWTH_MS_MIN]
    return f"{head(f'slowest of {len(reports)} cases', 'large_ms', reports)}\n{head('largest excess', 'excess', grown)}"


# Each script, which has a section of the same name: the options of its runs, and the function that writes the section.
SCRIPTS: dict[str, tuple[list[str], Callable[[list[Report]], str]]] = {
    "surface": ([""], surface),
    "try": ([""], trying),
    "sql": ([""], sql),
    "jobs": ([""], jobs),
    "bursts": ([""], bursts),
    "failures": ([""], failures),
    "campaigns": ([""], campaigns),
    "split": (["--by files", "--by cases"], split),
    "backtest": ([""], backtest),
    "rehearse": ([""], rehearse),
    "waits": ([""], waits),
    "endurance": ([""], endurance),
    "availability": ([""], availability),
}
