"""Compares the days that `escapement apply` reads from iCalendar files with Python's `icalendar`.

Usage: PYTHONPATH=sdk/python/tools compare.py BINARY FOLDER

Thunderbird's holiday calendars are in `media/caldata` of https://github.com/thunderbird/thunderbird-website.
Each day is compared together with the name of its event.
"""

import json
import re
import subprocess
import sys
from datetime import UTC, date, datetime, time, timedelta
from pathlib import Path

import icalendar
import nodes
import recurring_ical_events

NAME_BYTES_MAX = 128
THIS_YEAR = datetime.now(UTC).year
# A yearly entry has no first year, and rules are written out for ten more years. Both are exact in these years.
YEARS = range(THIS_YEAR, THIS_YEAR + 11)

Days = set[tuple[date, str]]


def named_days(first: date, last: date, name: str) -> Days:
    days = (first + timedelta(number) for number in range((last - first).days + 1))
    return {(day, name) for day in days if 1970 <= day.year < YEARS.stop}


def wall_clock(value: date) -> datetime:
    return value.replace(tzinfo=None) if isinstance(value, datetime) else datetime.combine(value, time())


def reference(path: Path) -> tuple[Days, Days]:
    """Python's days: all of them, and those that a calendar must have."""
    found: Days = set()
    required: Days = set()
    for calendar in icalendar.Calendar.from_ical(path.read_bytes(), multiple=True):
        # `recurring_ical_events` takes a repeated `CALSCALE:GREGORIAN` for another scale.
        if isinstance(calendar.get("CALSCALE"), list):
            calendar["CALSCALE"] = calendar["CALSCALE"][0]

        query = recurring_ical_events.of(calendar, keep_recurrence_attributes=True)
        for event in query.between((1969, 1, 1), (YEARS.stop, 1, 1)):
            if event.get("STATUS", "").upper() == "CANCELLED":
                continue
            start = wall_clock(event.start)
            last_second = max(start, wall_clock(event.end) - timedelta(seconds=1))
            name = " ".join(event.get("SUMMARY", "").split()).encode()[:NAME_BYTES_MAX]
            days = named_days(start.date(), last_second.date(), name.decode(errors="ignore").strip())
            found |= days
            required |= {(day, name) for day, name in days if day.year in YEARS or "RRULE" not in event}
    return found, required


def stored(entries: list[str]) -> Days:
    found: Days = set()
    for entry in entries:
        days, _, name = entry.removesuffix(")").partition(" (")
        if re.fullmatch(r"\d\d-\d\d", days):
            year = (date(YEARS.start, 1, 1) + timedelta(number) for number in range(366 * len(YEARS)))
            found |= {(day, name) for day in year if day.year in YEARS and f"{day:%m-%d}" == days}
        else:
            first, _, last = days.partition("/")
            found |= named_days(date.fromisoformat(first), date.fromisoformat(last or first), name)
    return found


def difference(path: Path, command: list[str]) -> str | None:
    """Describes how the two disagree about a file. They also agree if both refuse it."""
    document = json.dumps({"calendars": [{"name": "holidays", "days": [{"file": str(path.resolve())}]}]})
    applied = subprocess.run([*command, "apply", "-f", "-"], input=document, capture_output=True, text=True)
    try:
        allowed, required = reference(path)
    except ValueError as error:
        if applied.returncode == 0:
            return f"only Python refuses it: {error}"
        print(f"{path.name}: both refuse it\n  Python: {error}\n  ours: {applied.stderr.splitlines()[0]}")
        return None
    if applied.returncode != 0:
        return f"only Python reads it: {applied.stderr}"

    shown = subprocess.check_output([*command, "calendar", "show", "holidays", "-o", "json"])
    ours = stored(json.loads(shown)["days"])
    missing = [f"{day} {name}" for day, name in sorted(required - ours)]
    extra = [f"{day} {name}" for day, name in sorted(ours - allowed)]
    return f"missing {missing[:5]}, extra {extra[:5]}" if missing or extra else None


def main(binary: str, folder: str) -> int:
    paths = sorted(Path(folder).glob("*.ics"))
    agreeing = 0
    with nodes.start(binary, 1) as cluster:
        for path in paths:
            found = difference(path, [binary, "--address", cluster.addresses[0], "--token", cluster.token])
            if found is None:
                agreeing += 1
            else:
                print(f"{path.name}: {found}")
    print(f"{agreeing} of {len(paths)} files agree")
    return 0 if paths and agreeing == len(paths) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], sys.argv[2]))
