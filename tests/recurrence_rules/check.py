#!/usr/bin/env python3
"""Compares recurrence rules with python-dateutil, on seeded random rules.

    check.py BINARY [SEED [RULES]]

dateutil expands each rule in local time, zoneinfo converts the result to instants, and `schedule check` compares
them with its own: from before the start, from the middle, and after the end. Needs the packages in requirements.txt.
"""

import datetime
import itertools
import json
import pathlib
import random
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from typing import Any
from unittest import mock
from zoneinfo import ZoneInfo

from dateutil.rrule import rrulestr  # type: ignore[import-untyped]

Time = datetime.datetime
Rule = dict[str, str]

UTC = datetime.UTC
SECOND = datetime.timedelta(seconds=1)
ZONES = ["UTC", "Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "Asia/Kolkata"]
WEEKDAYS = ["MO", "TU", "WE", "TH", "FR", "SA", "SU"]
# How many years after the start dateutil searches, by frequency.
YEARS = {"YEARLY": 40, "MONTHLY": 12, "WEEKLY": 6, "DAILY": 4, "HOURLY": 1, "MINUTELY": 0, "SECONDLY": 0}
OCCURRENCES = 60


def some(rng: random.Random, values: Sequence[object], most: int = 4) -> str:
    return ",".join(str(value) for value in rng.sample(values, rng.randint(1, min(most, len(values)))))


def signed(rng: random.Random, most: int) -> list[int]:
    """Positions from either end, often only the extreme ones."""
    sizes = rng.choice([range(1, most + 1), [1, 2, most - 1, most]])
    return [sign * size for size in sizes for sign in (1, -1)]


def draw_days(rng: random.Random, frequency: str) -> Rule:
    rule = {}
    if rng.random() < 0.3:
        rule["BYMONTH"] = some(rng, range(1, 13), 6)
    if frequency == "YEARLY" and rng.random() < 0.35:
        # dateutil misses the days of week -52 and -53 that lie in the year before, and miscounts the weeks of that
        # year for 52 and 53. The unit tests cover them.
        rule["BYWEEKNO"] = some(rng, signed(rng, 51))
    if frequency not in ("DAILY", "WEEKLY", "MONTHLY") and rng.random() < 0.15:
        rule["BYYEARDAY"] = some(rng, signed(rng, 366), 8)
    if frequency != "WEEKLY" and rng.random() < 0.25:
        rule["BYMONTHDAY"] = some(rng, signed(rng, 31), 8)
    if rng.random() < 0.5:
        # dateutil intersects plain and numbered weekdays where RFC 5545 unites them, so they are not mixed.
        is_numbered = frequency in ("MONTHLY", "YEARLY") and "BYWEEKNO" not in rule and rng.random() < 0.5
        numbers = signed(rng, 52 if frequency == "YEARLY" and "BYMONTH" not in rule else 5) if is_numbered else [""]
        rule["BYDAY"] = some(rng, [f"{number}{day}" for number in numbers for day in WEEKDAYS], 5)
    return rule


def draw(rng: random.Random) -> tuple[Rule, Time]:
    frequency = rng.choice([*YEARS, "YEARLY", "YEARLY", "MONTHLY", "WEEKLY"])
    start = Time(rng.randint(1996, 2040), 1, 1) + rng.randrange(365 * 86_400) * SECOND
    rule = {"FREQ": frequency, **draw_days(rng, frequency)}
    if rng.random() < 0.6:
        rule["INTERVAL"] = str(rng.choice([2, 2, 3, 5] if YEARS[frequency] > 4 else [2, 3, 7, 25, 90, 1441]))
    for name, size in [("BYHOUR", rng.choice([4, 24])), ("BYMINUTE", 60), ("BYSECOND", 60)]:
        if rng.random() < 0.3:
            rule[name] = some(rng, range(size), 3)
    if rng.random() < 0.4:
        rule["WKST"] = rng.choice(WEEKDAYS)
    if any(name.startswith("BY") for name in rule) and rng.random() < 0.3:
        # dateutil takes minutes to find that no short period has a position.
        rule["BYSETPOS"] = some(rng, signed(rng, 6), 3) + ("" if YEARS[frequency] > 1 else rng.choice([",1", ",-1"]))
        if frequency == "WEEKLY":
            # dateutil counts positions in the first week from the start instead of from the week's first day.
            start -= datetime.timedelta(days=(start.weekday() - WEEKDAYS.index(rule.get("WKST", "MO"))) % 7)
    if rng.random() < 0.25:
        rule["COUNT"] = str(rng.randint(1, 40))
    elif rng.random() < 0.4:
        until = start + rng.randrange((Time(start.year + YEARS[frequency] + 1, 1, 1) - start) // SECOND) * SECOND
        rule["UNTIL"] = written(until)
    return rule, start


def written(time: Time) -> str:
    return time.strftime("%Y%m%dT%H%M%S")


def expand(text: str, last_year: int, count: int) -> list[Time]:
    """The first local times of a rule according to dateutil, which otherwise searches up to the year 9999."""
    with mock.patch("datetime.MAXYEAR", last_year):
        try:
            return list(itertools.islice(rrulestr(text), count))
        except ValueError as error:
            if "empty" not in str(error):
                raise
            return []


def instants(local: Time, zone: ZoneInfo, is_wildcard: bool) -> list[Time]:
    """Applies the default `dst` policy."""
    first, second = (local.replace(tzinfo=zone, fold=fold).astimezone(UTC) for fold in (0, 1))
    if first <= second:
        return [first, second] if is_wildcard else [first]
    return [] if is_wildcard else instants(local.replace(second=0) + 60 * SECOND, zone, is_wildcard)


def vectors(rng: random.Random) -> Iterator[dict[str, Any]]:
    rule, start = draw(rng)
    frequency = rule["FREQ"]
    zone = ZoneInfo(rng.choice(ZONES))
    text = ";".join(f"{name}={value}" for name, value in rule.items())
    last_year = start.year + YEARS[frequency]
    times = expand(f"DTSTART:{written(start)}\nRRULE:{text}", last_year, OCCURRENCES)
    if len(times) < int(rule.get("COUNT", 0)):
        # The rule may be too sparse to be accepted with this COUNT.
        text = text.replace(f";COUNT={rule.pop('COUNT')}", "")
    has_ended = len(times) == int(rule.get("COUNT", -1)) or ("UNTIL" in rule and len(times) < OCCURRENCES)
    is_wildcard = YEARS[frequency] <= 1 and ("BYHOUR" not in rule or (frequency != "HOURLY" and "BYMINUTE" not in rule))
    # A repeated hour can still precede the last of these instants, so a series that goes on is cut before it.
    horizon = times[-1].replace(tzinfo=zone).astimezone(UTC) if times and not has_ended else None
    trigger = {"rrule": text, "start": start.isoformat(), "tz": zone.key}
    if len(times) > 3 and rng.random() < 0.3:
        lines = [f"RRULE:{text}", "EXDATE:" + ",".join(map(written, rng.sample(times[:-1], 2)))]
        if not is_wildcard:
            lines.append("RDATE:" + written(start + (times[-1] - start) // SECOND // 2 * SECOND))
        last = times[-1]
        times = expand("\n".join([f"DTSTART:{written(start)}", *lines]), last_year, OCCURRENCES)
        times = [time for time in times if time <= last]
        trigger = {"rrule": "\r\n".join([f"DTSTART;TZID={zone.key}:{written(start)}", *lines])}
    expected = sorted({instant for time in times for instant in instants(time, zone, is_wildcard)})
    expected = [instant for instant in expected if horizon is None or instant <= horizon]
    origins = [start.replace(tzinfo=UTC) - 2 * 86_400 * SECOND]
    if expected:
        span = (expected[-1] - expected[0]) // SECOND
        origins += [expected[0] + rng.randint(0, span) * SECOND, rng.choice(expected) - SECOND, expected[-1]]
    for origin in origins:
        later = [instant.isoformat() for instant in expected if instant > origin]
        if later or has_ended:
            yield {**trigger, "from": origin.isoformat(), "next": later}


def main(binary: str, seed: str = "1", rules: str = "600") -> int:
    rng = random.Random(int(seed))
    lines = [json.dumps(vector) for _ in range(int(rules)) for vector in vectors(rng)]
    if len(lines) < int(rules):
        sys.exit(f"{rules} rules gave only {len(lines)} vectors")
    with tempfile.TemporaryDirectory() as directory:
        file = pathlib.Path(directory, "vectors.jsonl")
        file.write_text("\n".join(lines))
        return subprocess.run([binary, "schedule", "check", str(file)], check=False).returncode


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
