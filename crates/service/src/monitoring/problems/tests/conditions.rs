//! Hosts, alerts, destinations, and what runs out.

use escapement_domain::monitoring::alert::{AlertFinding, AlertRequest};
use escapement_domain::monitoring::incident::{IncidentRequest, MessageOutcome};
use escapement_domain::monitoring::notification::NotificationRequest;
use escapement_domain::tenants::memory::{MemoryRequest, MemorySettings};

use super::*;
use crate::admin::access::api_keys::ApiKeyInput;
use crate::monitoring::alerts::input::alert_rule;
use crate::monitoring::notifications::input::notification;
use crate::tasks::schedules::calendar_input::calendar;

#[actix_web::test]
async fn an_offline_agent_is_listed_drained_or_not_until_it_returns_or_is_revoked() {
    let scene = Scene::start().await;
    for name in ["web-1", "web-2"] {
        scene.join(name).await;
    }
    scene.manage(AgentRequest::Drain { name: "web-2".into(), drained: true }).await;
    assert_eq!(scene.summary().await, NOTHING);

    scene.pass(Span::hours(1));
    scene.connect("web-1", false);
    scene.connect("web-2", false);
    assert_eq!(scene.summary().await, ["host web-1", "host web-2"]);
    let offline = scene.problem(ProblemKind::Host).await;
    assert_eq!((&*offline.key, offline.since), ("offline web-1", NOW.plus(Span::hours(1))));

    scene.connect("web-1", true);
    scene.manage(AgentRequest::Revoke { name: "web-2".into() }).await;
    assert_eq!(scene.summary().await, NOTHING);
}

#[actix_web::test]
async fn a_node_is_listed_once_it_has_had_no_lease_for_a_minute() {
    let scene = Scene::start().await;
    scene.node.cluster.others.lock().push("127.0.0.1:7071".into());
    assert_eq!(scene.summary().await, NOTHING);

    scene.pass(Span::minutes(1));
    assert_eq!(scene.summary().await, ["host node-2"]);
    assert_eq!(scene.problem(ProblemKind::Host).await.since, NOW);
}

#[actix_web::test]
async fn an_attempt_that_is_out_of_contact_is_an_effect_of_its_offline_host() {
    let scene = Scene::start().await;
    scene.join("web-1").await;
    let task = scene.create("patch", json!({ "action": http(), "hosts": { "names": ["web-1"] } })).await;
    let run = scene.run(task).await;
    let token = scene.node.replica.read(|state| Some(state.execution(run)?.grant()?.token));

    scene.connect("web-1", false);
    scene.observe(AgentRequest::SetContact {
        silent: vec![(run, token.expect("running"))],
        reached: Vec::new(),
    });
    assert_eq!(scene.summary().await, ["host web-1", "(unreachable patch)"]);
}

#[actix_web::test]
async fn a_caller_with_only_a_grant_sees_only_the_alerts_about_its_tasks() {
    let scene = Scene::start().await;
    let mut findings = vec![("failures", "failure_rate", None)];
    for team in ["qa", "ops"] {
        let task = scene.create(team, json!({ "labels": { "team": team } })).await;
        findings.push((team, "running_time", Some((task, scene.run(task).await))));
    }
    let alerts = scene.node.service.alert_service();
    for (name, figure, about) in findings {
        let text = json!({ "figure": figure }).to_string();
        let rule = alert_rule(json::parse(text.as_bytes()).expect("JSON")).expect("valid");
        alerts.put_alert(&scene.ada, name, rule).await.expect("saved");
        let finding = AlertFinding { about, reason: "too high".into() };
        let raise = AlertRequest::Raise { name: name.into(), version: 1, finding, since: Since };
        alerts.submit_alert_request(&scene.ada, raise).await.expect("raised");
    }

    assert_eq!(scene.summary().await, ["alert failures", "alert ops", "alert qa"]);
    assert_eq!(summary(&scene.list_as(&guest()).await), ["alert qa"]);
}

#[actix_web::test]
async fn a_destination_is_listed_while_it_fails() {
    let scene = Scene::start().await;
    let notifications = scene.node.service.notification_service();
    let text = br#"{"channel":{"type":"webhook","url":"https://example.com/hook"}}"#;
    let input = notification(json::parse(text).expect("JSON")).expect("valid");
    notifications.put_notification(&scene.ada, "on-call", input).await.expect("saved");

    let outcome = MessageOutcome::Retrying("connection refused".into());
    let request = IncidentRequest::Report { destination: "0-webhook".into(), message: None, outcome };
    let report = NotificationRequest::Incident { name: "on-call".into(), request, since: Since };
    notifications.submit_notification_request(&scene.ada, report).await.expect("recorded");
    let failing = scene.problem(ProblemKind::Destination).await;
    assert_eq!((&*failing.subject, &*failing.cause), ("on-call", "the webhook channel: connection refused"));

    notifications.test_notification(&scene.ada, "on-call").await.expect("accepted");
    assert_eq!(scene.summary().await, NOTHING);
}

#[actix_web::test]
async fn a_key_is_listed_before_and_after_its_end_for_those_who_may_list_keys() {
    for (life_days, first_hour, last_hour) in [(365, 335 * 24, 372 * 24), (10, 9 * 24, 11 * 24)] {
        let scene = Scene::start().await;
        let expires_in = Some(Span::hours(24 * life_days));
        let key = ApiKeyInput {
            name: "ci".into(),
            roles: vec![Role::Viewer],
            expires_in,
            limits: Default::default(),
        };
        scene.node.service.access_service().create_api_key(&scene.ada, &key).await.expect("created");

        scene.pass(Span::hours(first_hour - 1));
        assert_eq!(scene.summary().await, NOTHING);
        scene.pass(Span::hours(1));
        assert_eq!(scene.summary().await, ["expiring ci"]);
        assert!(scene.list_as(&caller("eve", "acme", &[Role::Editor])).await.is_healthy());

        scene.pass(Span::hours(last_hour - first_hour));
        assert_eq!(scene.summary().await, ["expiring ci"]);
        scene.pass(Span::hours(1));
        assert_eq!(scene.summary().await, NOTHING);
    }
}

#[actix_web::test]
async fn a_calendar_that_runs_out_is_listed_only_if_a_task_uses_it() {
    let scene = Scene::start().await;
    let days =
        calendar(json::parse(br#"{"days":["2025-04-18","2025-12-25"]}"#).expect("JSON")).expect("valid");
    scene.node.service.schedule_service().put_calendar(&scene.ada, "bank", days).await.expect("saved");
    assert_eq!(scene.summary().await, NOTHING);

    scene.create("payroll", json!({ "trigger": cron("0 12 * * *"), "calendars": ["bank"] })).await;
    assert_eq!(scene.summary().await, ["expiring bank"]);
}

#[actix_web::test]
async fn high_memory_is_listed_since_this_node_first_saw_it() {
    let scene = Scene::start().await;
    scene.create("backup", json!({})).await;
    let settings = MemorySettings::new(false, None, Some(1));
    let request = Request::Memory(MemoryRequest::Configure(settings), Since);
    scene.node.scheduler(request).outcome.expect("accepted");
    assert_eq!(scene.summary().await, ["memory acme"]);

    scene.pass(Span::minutes(5));
    assert_eq!(scene.problem(ProblemKind::Memory).await.since, NOW);
}
