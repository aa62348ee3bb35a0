"""Compares the business days of `escapement check` with NumPy's `busday_offset`, on generated calendars.

Usage: compare.py BINARY [SEED]
"""

import json
import random
import subprocess
import sys
from datetime import date, timedelta

import numpy

CALENDARS = 100
TASKS_PER_CALENDAR = 20
WEEKDAYS = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"]
ROLLS = {"skip": "nat", "previous": "preceding", "next": "following"}
ZONES = ["UTC", "Europe/Berlin", "Pacific/Kiritimati", "America/St_Johns"]


def main(binary, seed):
    print(f"seed {seed}")
    rng = random.Random(seed)
    first = date(date.today().year + 2, 1, 1)
    days = [first + timedelta(number) for number in range(1500)]

    calendars, tasks, expected = [], [], {}
    for number in range(CALENDARS):
        weekend = rng.sample(WEEKDAYS, rng.randint(0, 3))
        holidays = [str(day) for day in rng.sample(days, rng.randint(1, 500))]
        reference = numpy.busdaycalendar([day not in weekend for day in WEEKDAYS], holidays)
        calendar = {"name": f"calendar-{number}", "days": weekend + holidays}
        if rng.random() < 0.3:
            listed = [str(day) for day in days if numpy.is_busday(day, busdaycal=reference)]
            calendar |= {"mode": "only", "days": listed}
        calendars.append(calendar)

        for _ in range(TASKS_PER_CALENDAR):
            # A schedule that fires less than weekly cannot roll a day that some month lacks.
            count = rng.choice([2, 5, 31])
            dates = sorted(rng.sample(range(1, 29 if count == 2 else 32), count))
            rule = {"calendar": calendar["name"], "roll": rng.choice(list(ROLLS)), "offset": rng.randint(-8, 8)}
            sources = [day for day in days if day.day in dates]
            moved = numpy.busday_offset(sources, rule["offset"], ROLLS[rule["roll"]], busdaycal=reference)

            # With a day that begins at 07:00, the run at 04:00 is on the next calendar day.
            is_late = rng.random() < 0.3
            hour = 4 if is_late else 12
            start = rng.choice(days[200:400])
            trigger = {"type": "cron", "timezone": rng.choice(ZONES), "business_days": rule}
            trigger["expression"] = f"0 {hour} {','.join(map(str, dates))} * *"
            if is_late:
                trigger["day_starts_at"] = "07:00"
                before = [day - timedelta(1) for day in sources]
                moved = numpy.busday_offset(before, rule["offset"], ROLLS[rule["roll"]], busdaycal=reference) + 1

            name = f"task-{len(tasks)}"
            tasks.append({"name": name, "trigger": trigger, "start_at": str(start), "script": "true"})
            fires = sorted({day for day in moved.tolist() if day is not None and day >= start})
            expected[name] = [f"{day}T{hour:02}:00" for day in fires[:3]]

    file = json.dumps({"calendars": calendars, "tasks": tasks})
    checked = subprocess.run([binary, "check", "-o", "json", "-"], input=file, capture_output=True, text=True)
    shown = json.loads(checked.stdout)["tasks"]
    found = {task["name"]: [time["local"][:16] for time in task["next"]] for task in shown}

    different = [task for task in tasks if found.get(task["name"]) != expected[task["name"]]]
    for task in different[:10]:
        print(f"{task}\n  NumPy: {expected[task['name']]}\n  ours: {found.get(task['name'])}")
    print(f"{len(tasks) - len(different)} of {len(tasks)} schedules agree")
    return 1 if different else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], int(sys.argv[2]) if len(sys.argv) > 2 else random.randrange(2**32)))
