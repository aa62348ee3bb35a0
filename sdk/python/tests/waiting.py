"""Waits for conditions, with a deadline that only a broken program reaches."""

import time

from escapement import paginate

SECONDS_MAX = 60


def until(condition):
    deadline = time.monotonic() + SECONDS_MAX
    while not (value := condition()):
        assert time.monotonic() < deadline, "the condition was not met in time"
        time.sleep(0.1)
    return value


def ended(client, execution_id):
    def finished():
        execution = client.get_execution(execution_id, consistency="linearizable")
        return execution["finished_at"] and execution

    return until(finished)


def logs(client, execution_id, **query):
    return [line["text"] for line in paginate(client.list_execution_logs, execution_id, limit=1000, **query)]
