//! When an execution counts as started, and whom `why` blames for the time before.

use escapement_base::codec::Since;
use escapement_base::timestamp::Span;
use escapement_domain::hosts::AgentRequest;
use escapement_domain::hosts::instance::{Instance, InstanceReport, InstanceRequest};
use escapement_domain::messages::command::Request;

use super::*;

fn why(api: &Client, id: &str) -> Value {
    api.get(&format!("/api/executions/{id}/why"))
}

fn take(api: &Client) -> Value {
    lease(api, "work", &json!({ "worker": "w" })).pop().expect("a job")
}

fn work_for(api: &Client, millis: i64) {
    let leased = take(api);
    api.node().advance(millis);
    succeed(api, &leased);
}

#[track_caller]
fn assert_start_delay(api: &Client, id: &str, expected: Option<u64>) {
    let why = why(api, id);
    assert_eq!(why["start_delay_ms"].as_u64(), expected, "{why}");
    assert_eq!(execution(api, id)["start_delay_ms"].as_u64(), expected);
    assert_eq!(api.get("/api/statistics")["total"]["start_delay_ms"]["max"].as_u64(), expected);
    assert_eq!(api.get("/api/statistics")["total"]["retries"], 0);
    assert!(!why.to_string().contains("ran attempt"), "{why}");
}

#[test]
fn an_attempt_starts_when_its_host_accepts_it() {
    for mode in ["one", "each"] {
        let api = Client::start();
        api.system.block_on(crate::tests::host_runs::join(&api.api, "web"));
        let replica = &api.node().replica;
        let host = (replica.read(|state| state.tenant_number("acme")).expect("a tenant"), "web".into());
        let send =
            |request| api.node().scheduler(Request::Agent(AgentRequest::Instance(request, Since), Since));
        let connect = |id| {
            let instance = Instance::new(id, Some(1), Span(id), "".into());
            send(InstanceRequest::Report { agent: host.clone(), report: Some(InstanceReport::of(instance)) })
        };
        let offers = || {
            replica.read(|state| {
                state.attempts_of(&host).map(|it| (it.id, it.grant().expect("granted").token)).collect()
            })
        };
        connect(1);
        let hosts = json!({ "hosts": { "names": ["web"], "run": mode }, "retry": 0 });
        let id = run(&api, &api.create_id(&with(script("patch", &manual(), "true"), hosts)));

        api.node().advance(30_000);
        assert!(text(&why(&api, &id), "summary").contains("has not started"), "{mode}");
        send(InstanceRequest::Withdraw(offers()));
        assert_start_delay(&api, &id, None);

        api.node().advance(67_000);
        connect(2);
        api.node().advance(3_000);
        send(InstanceRequest::Accept { agent: host.clone(), instance: 2, attempts: offers() });
        api.node().advance(5_000);
        assert_start_delay(&api, &id, Some(100_000));
        let periods = &why(&api, &id)["periods"];
        for (position, reason, millis) in
            [(0, "offered", 30_000), (2, "offered", 3_000), (3, "running", 5_000)]
        {
            assert!(
                periods[position]["reason"] == reason && periods[position]["duration_ms"] == millis,
                "{periods}"
            );
        }
    }
}

#[test]
fn a_returned_job_has_not_started_and_neither_has_its_workflow_or_caller() {
    for name in ["job", "flow", "caller"] {
        let api = Client::start();
        let job = queued("job", "work");
        api.create(&job);
        api.create(
            &json!({ "name": "flow", "trigger": manual(), "steps": { "a": { "action": job["action"] } } }),
        );
        api.create(&json!({ "name": "caller", "trigger": manual(), "steps": { "a": { "call": { "task": "flow" } } } }));
        let id = run(&api, &format!("by-name/{name}"));
        assert_start_delay(&api, &id, None);

        let leased = take(&api);
        api.node().advance(2_000);
        let returned = json!({ "lease_token": leased["lease_token"], "outcome": "not_started" });
        api.post(&path(&leased, "complete"), &returned).expect(200);
        assert_start_delay(&api, &id, None);

        api.node().advance(18_000);
        let returned = text(&leased, "id").parse().expect("a UUID");
        let waits = api.node().replica.read(|state| {
            state.execution(returned).expect("open").waits().map(|(_, wait)| (returned, wait)).collect()
        });
        api.node().scheduler(Request::WaitsOver(waits));
        work_for(&api, 5_000);
        assert_start_delay(&api, &id, Some(20_000));
        assert_eq!(execution(&api, &id)["duration_ms"], 5_000, "{name}");
        assert_eq!(why(&api, &id)["periods"][0]["reason"], "offered", "{name}");
    }
}

#[test]
fn a_backlog_is_blamed_on_the_slow_predecessor() {
    let api = Client::start();
    let task = api.create_id(&with(queued("job", "work"), json!({ "overlap": "queue_all" })));
    let [slow, _, third] = [(); 3].map(|()| run(&api, &task));
    work_for(&api, 20_000);
    let later = run(&api, &task);
    (0..3).for_each(|_| work_for(&api, 2_000));

    let period = &why(&api, &third)["periods"][0];
    assert_eq!(period["detail"], "waited for earlier executions of its task: job#1 (20s), job#2 (2s)");
    assert_eq!(period["holders"][0], slow);
    assert_eq!(
        why(&api, &later)["periods"][0]["notes"][0],
        "the backlog built up behind job#1, which took 20s"
    );
}

#[test]
fn a_holder_is_charged_only_with_its_own_time() {
    let api = Client::start();
    api.put("/api/pools/db", &json!({ "capacity": 1 }));
    let task = api.create_id(&with(queued("job", "work"), json!({ "resources": { "db": 1 } })));
    let [.., last] = [(); 3].map(|()| {
        api.node().advance(1);
        run(&api, &task)
    });

    // The leader's only note names the first holder.
    let first = take(&api);
    api.node().advance(1_000);
    api.node().scheduler(Request::NoteWaits(vec![last.parse().expect("a UUID")], Since));
    api.node().advance(1_000);
    succeed(&api, &first);
    work_for(&api, 15_000);
    work_for(&api, 1_000);

    assert_eq!(
        why(&api, &last)["periods"][0]["detail"],
        "waited for the pool `db`, held by job#1 (2s) and others"
    );
}

#[test]
fn the_time_before_a_task_was_saved_is_no_outage() {
    let api = Client::start();
    let trigger = json!({ "type": "once", "at": api.instant_in(-60_000), "if_past": "run" });
    let task = api.create_id(&noop("migrate", &trigger));
    api.pass(5_000);

    let periods = &why(&api, &text(&executions(&api, &task)[0], "id"))["periods"];
    assert!(periods[0]["reason"] == "past" && periods[0]["duration_ms"] == 60_000, "{periods}");
    assert!(periods[1]["reason"] == "outage" && periods[1]["duration_ms"] == 5_000, "{periods}");
}
