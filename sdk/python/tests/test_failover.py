"""Kills the leader while a worker and a client are connected to it."""

from escapement import paginate
from jobs import declare
from waiting import ended, logs, until


def test_jobs_timers_and_output_survive_the_death_of_the_leader(client, cluster, python, tmp_path, monkeypatch):
    leader = until(lambda: client.get_cluster_status()["leader"]) - 1
    monkeypatch.setenv("ESCAPEMENT_ADDRESS", ",".join(cluster.addresses[leader:] + cluster.addresses[:leader]))
    python("import jobs; jobs.declare('failover').app.work()")
    tasks, gate, fired = declare("failover"), tmp_path / "gate", tmp_path / "fired"
    running = tasks.gated.run(str(gate), lines=1100)["id"]
    until(gate.exists)
    until(lambda: len(logs(client, running)) == 1100)

    for number in range(12):
        if number == 6:
            cluster.processes[leader].kill()
        timer = tasks.record.set_timer(str(number), delay=number % 3 / 4, file=str(fired))
    gate.unlink()

    execution = ended(client, running)
    assert (execution["status"], execution["attempt"]) == ("succeeded", 1)
    assert logs(client, running) == [str(number) for number in range(1100)]
    until(lambda: not list(tasks.record.timers()))
    executions = paginate(client.list_executions, task_id=timer["task_id"], consistency="linearizable")
    assert [ended(client, one["id"])["status"] for one in executions] == ["succeeded"] * 12
    assert sorted(map(int, fired.read_text().split())) == list(range(12))
