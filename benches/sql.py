#!/usr/bin/env python3
"""Compares the step `sql` with psql's `\\copy`, writing a table of PostgreSQL to a CSV file and loading it again.

The step's time is that of the whole `escapement try`. The two alternate, so that both see the same load. Prints one
JSON object.
"""

import argparse
import filecmp
import json
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "sdk/python/tools"))
import postgres  # noqa: E402

TABLES = """create table sales as
  select n::bigint as id, 'customer, ' || n % 9973 as customer, md5(n::text) as note, n % 2 = 0 as paid,
    (n % 100000 / 100.0)::numeric(10, 2) as price, timestamp '2027-01-01' + n * interval '1 second' as sold
  from generate_series(1, {rows}) as n;
create table loaded (like sales)"""


def timed(command: list[str], directory: str) -> tuple[float, str]:
    started = time.perf_counter()
    output = subprocess.check_output(command, cwd=directory, stdin=subprocess.DEVNULL, text=True)
    return time.perf_counter() - started, output


def run(binary: str, rows: int, runs: int) -> dict[str, object]:
    figures: dict[str, object] = {"rows": rows, "runs": runs}
    with postgres.start() as socket, tempfile.TemporaryDirectory() as scratch:
        url = f"postgres://postgres@/postgres?host={socket}"
        psql = ["psql", "-Xq", url, "-c"]
        timed([*psql, TABLES.format(rows=rows), "-c", "vacuum freeze sales"], scratch)

        for name, copy, inputs in [
            ("export", "(select * from sales) to psql.csv", {"query": "select * from sales", "csv": "step.csv"}),
            ("load", "loaded from psql.csv", {"load": "psql.csv", "table": "loaded"}),
        ]:
            task = {"name": name, "directory": scratch, "uses": "sql", "with": inputs | {"url": url}}
            Path(scratch, "task.json").write_text(json.dumps(task))
            psql_seconds, step_seconds, peaks = [], [], []
            for _ in range(runs):
                timed([*psql, "truncate loaded", "-c", "checkpoint"], scratch)
                psql_seconds.append(timed([*psql, f"\\copy {copy} csv header"], scratch)[0])
                timed([*psql, "truncate loaded", "-c", "checkpoint"], scratch)
                seconds, output = timed([binary, "try", "task.json", "-o", "json"], scratch)
                step_seconds.append(seconds)
                execution = json.loads(output.splitlines()[-1])
                assert execution["result"]["count"] + execution["result"]["changed"] == rows
                peaks.append(execution["attempts"][0]["peak_memory_bytes"])

            floor, step = statistics.median(psql_seconds), statistics.median(step_seconds)
            figures[name] = {"psql_s": round(floor, 2), "step_s": round(step, 2), "ratio": round(step / floor, 2),
                             "peak_mib": round(max(peaks) / 2**20, 1)}
        assert filecmp.cmp(Path(scratch, "psql.csv"), Path(scratch, "step.csv"), shallow=False)
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--runs", type=int, default=5)
    arguments = parser.parse_args()
    print(json.dumps(run(str(arguments.binary.resolve()), arguments.rows, arguments.runs)))


if __name__ == "__main__":
    main()
