//! Guarantees for clients that call the service without HTTP.

use escapement_actors::intent::{Draft, Intent};
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::state::Status;
use escapement_domain::messages::command::{Idempotency, Programs, Request};
use escapement_domain::tasks::action::{Action, Operation};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tenants::security::KeyLimits;
use escapement_formats::json;
use escapement_schedule::trigger::{IfPast, Trigger};
use escapement_security::Role;
use escapement_task_files::tasks::ValidatedTask;

use super::testing::{LeaderLink, TestNode, caller};
use super::*;
use crate::tasks::bulk::BulkOutcome;

/// A manual task that does nothing.
pub(crate) fn noop(service: &Service) -> ValidatedTask {
    let text = r#"{"name":"n","trigger":{"type":"manual"},"action":{"type":"builtin","operation":"noop"}}"#;
    let node = json::parse(text.as_bytes()).expect("JSON");
    let ada = caller("ada", "acme", &[Role::Editor]);
    let checked = service.task_service().check_new(&ada, node, "").expect("intact");
    let Definition { action: Action::Builtin { operation: Operation::Noop, .. }, .. } = checked.definition
    else {
        panic!("a no-op")
    };
    checked
}

#[actix_web::test]
async fn a_client_without_http_creates_runs_and_reads() {
    let node = TestNode::newest();
    node.worker(Programs::Any);
    let ada = caller("ada", "acme", &[Role::Editor]);
    let task = node.service.task_service().create_task(&ada, noop(&node.service)).await.expect("created");
    let run = node.service.task_service().start_job(&ada, task.id, None).await.expect("started").first;
    node.succeed(run.id);
    let ended = node.service.execution_service().execution(&ada, run.id).await.expect("it exists");
    assert_eq!(ended.status, Status::Succeeded);
    let seen = node.service.task_service().task(&ada, task.id).await.expect("it exists");
    assert_eq!(seen.last_execution.map(|last| last.id), Some(run.id));
}

#[actix_web::test]
async fn a_read_waits_for_a_leader_until_the_timeout() {
    let node = std::rc::Rc::new(TestNode::newest());
    let ada = caller("ada", "acme", &[Role::Editor]);
    let task = node.service.task_service().create_task(&ada, noop(&node.service)).await.expect("created");
    node.set_leader_link(LeaderLink::Closed);
    let later = node.clone();
    let service = node.service.clone();
    let elected = actix_web::rt::spawn(async move {
        tokio::task::yield_now().await;
        later.set_leader_link(LeaderLink::Open);
    });
    let seen = service.task_service().task(&ada, task.id).await.expect("a leader was elected in time");
    elected.await.expect("elected");
    assert_eq!(seen.id, task.id);
    node.set_leader_link(LeaderLink::Closed);
    let refused = node.service.task_service().task(&ada, task.id).await.expect_err("there is no leader");
    assert!(matches!(refused, ServiceError::NoLeader), "{refused}");
}

#[actix_web::test]
async fn an_execution_of_a_deleted_task_requires_an_operator() {
    let node = TestNode::newest();
    node.worker(Programs::Any);
    let ada = caller("ada", "acme", &[Role::Editor]);
    let task = node.service.task_service().create_task(&ada, noop(&node.service)).await.expect("created");
    let run = node.service.task_service().start_job(&ada, task.id, None).await.expect("started").first;
    node.service.task_service().delete_task(&ada, task.id, None).await.expect("deleted");
    let refused = node.service.execution_service().cancel_execution(&ada, run.id).await.expect_err("refused");
    assert!(matches!(refused, ServiceError::Denied(_)), "{refused}");
    let op = caller("op", "acme", &[Role::Operator]);
    let cancelling = node
        .service
        .execution_service()
        .cancel_execution(&op, run.id)
        .await
        .expect("cancellation is requested");
    assert_eq!(cancelling.status, Status::Running);
}

#[actix_web::test]
async fn a_delete_repeated_with_its_key_succeeds() {
    let node = TestNode::newest();
    let mut ada = caller("ada", "acme", &[Role::Editor]);
    let task = node.service.task_service().create_task(&ada, noop(&node.service)).await.expect("created");
    let digest = fingerprint("ada", &["DELETE", "the task"]);
    ada.idempotency = Some(Idempotency { key: "k".into(), digest });
    node.service.task_service().delete_task(&ada, task.id, None).await.expect("deleted");
    node.service.task_service().delete_task(&ada, task.id, None).await.expect("deleted before");
    ada.idempotency = None;
    let refused = node.service.task_service().delete_task(&ada, task.id, None).await.expect_err("gone");
    assert!(matches!(refused, ServiceError::NoSuchTask), "{refused}");
}

#[actix_web::test]
async fn a_bulk_repeated_with_its_key_keeps_its_results_after_a_task_time_has_passed() {
    let node = TestNode::newest();
    let ada = with_key("the bulk");
    let bulk = |passed: &[usize]| {
        let mut tasks: Vec<ValidatedTask> = (0..3).map(|_| noop(&node.service)).collect();
        for (index, task) in tasks.iter_mut().enumerate() {
            task.definition.name = format!("n{index}").into();
        }
        passed.iter().for_each(|index| tasks[*index].definition.trigger = long_ago());
        tasks.into_iter().map(Ok).collect()
    };
    let names = |outcomes: Vec<BulkOutcome>| -> Vec<Option<TaskId>> {
        let name = |outcome| match outcome {
            BulkOutcome::Created(task) => Some(task),
            BulkOutcome::Invalid(_) | BulkOutcome::Failed(_) => None,
        };
        outcomes.into_iter().map(name).collect()
    };
    let first = names(node.service.task_service().create_tasks(&ada, bulk(&[1])).await.expect("tried"));
    assert_eq!(first.iter().map(Option::is_some).collect::<Vec<_>>(), [true, false, true]);
    // Now its first task's time has passed too.
    let again = names(node.service.task_service().create_tasks(&ada, bulk(&[0, 1])).await.expect("tried"));
    assert_eq!(again, first);
    assert_eq!(node.replica.read(|state| state.tasks().len()), 2);
}

/// The first try was delayed in a node. When it was sent, the time of the task that its retry rejects had not
/// passed yet.
#[actix_web::test]
async fn a_partly_rejected_bulk_is_not_created_again_by_a_delayed_earlier_try() {
    let node = TestNode::newest();
    let ada = with_key("the bulk");
    let mut tasks = vec![noop(&node.service), noop(&node.service)];
    tasks[1].definition.trigger = long_ago();
    let outcomes = node
        .service
        .task_service()
        .create_tasks(&ada, tasks.into_iter().map(Ok).collect())
        .await
        .expect("tried");
    assert!(matches!(outcomes[..], [BulkOutcome::Created(_), BulkOutcome::Invalid(_)]), "{outcomes:?}");
    let draft = |name: &str| Draft {
        task: node.service.fresh_task(),
        definition: Definition { name: name.into(), ..noop(&node.service).definition },
        paused: false,
    };
    node.service
        .execute(&ada, Intent::CreateTasks(vec![draft("n"), draft("m")]))
        .await
        .expect("the original response");
    assert_eq!(node.replica.read(|state| state.tasks().len()), 1);
}

/// An editor whose requests share one idempotency key, with the fingerprint of `what`.
fn with_key(what: &str) -> Caller {
    let key = Idempotency { key: "k".into(), digest: fingerprint("ada", &["POST", what]) };
    Caller { idempotency: Some(key), ..caller("ada", "acme", &[Role::Editor]) }
}

fn long_ago() -> Trigger {
    Trigger::Once { at: Timestamp(0), if_past: IfPast::Refuse }
}

/// The first try was delayed between its parts and its commit, and its retry was rejected meanwhile.
#[actix_web::test]
async fn a_rejected_bulk_is_not_created_by_a_delayed_earlier_try() {
    let node = TestNode::newest();
    let mut ada = caller("ada", "acme", &[Role::Editor]);
    let digest = fingerprint("ada", &["POST", "the bulk"]);
    let bulk = node.service.fresh_command();
    let tasks = vec![Draft { task: TaskId(7), definition: noop(&node.service).definition, paused: false }];
    let staged = node.service.execute(&ada, Intent::StageTasks { bulk, part: 0, tasks }).await;
    assert!(staged.is_ok());
    ada.idempotency = Some(Idempotency { key: "k".into(), digest });
    let passed = || {
        let mut tasks = vec![noop(&node.service), noop(&node.service)];
        tasks[1].definition.trigger = long_ago();
        tasks
    };
    for _ in 0..2 {
        let refused = node
            .service
            .task_service()
            .create_tasks_atomically(&ada, passed())
            .await
            .expect_err("it has passed");
        let ServiceError::Invalid { faults: errors } = refused else { panic!("{refused}") };
        assert!(errors[0].pointer.starts_with("/1/"), "{errors:?}");
    }
    let late = node.service.execute(&ada, Intent::Shared(Request::CommitStaged { bulk, parts: 1 })).await;
    assert!(matches!(late, Err(ServiceError::Invalid { .. })));
    assert_eq!(node.replica.read(|state| state.tasks().len()), 0);
}

#[actix_web::test]
async fn a_rejected_create_stays_rejected_for_its_key() {
    let node = TestNode::newest();
    let mut ada = caller("ada", "acme", &[Role::Editor]);
    let digest = fingerprint("ada", &["POST", "the task"]);
    ada.idempotency = Some(Idempotency { key: "k".into(), digest });
    let mut passed = noop(&node.service);
    passed.definition.trigger = long_ago();
    let refused = node.service.task_service().create_task(&ada, passed).await.expect_err("it has passed");
    assert!(matches!(refused, ServiceError::Invalid { .. }), "{refused}");
    // The same request as it was before its time passed.
    let late =
        node.service.task_service().create_task(&ada, noop(&node.service)).await.expect_err("it was refused");
    assert!(matches!(late, ServiceError::Invalid { .. }), "{late}");
    // A corrected request is a different request, and may reuse the key.
    let digest = fingerprint("ada", &["POST", "the mended task"]);
    ada.idempotency = Some(Idempotency { key: "k".into(), digest });
    node.service.task_service().create_task(&ada, noop(&node.service)).await.expect("created");
}

/// A task can lose its label between the authorization of a request and the arrival of its body.
#[actix_web::test]
async fn a_label_key_cannot_change_run_or_delete_a_task_without_its_label() {
    let node = TestNode::newest();
    let service = &node.service;
    let mut key = caller("key:qa", "acme", &[Role::Admin]);
    let task = service.task_service().create_task(&key, noop(service)).await.expect("created").id;
    key.principal.limits = Some(KeyLimits { labels: vec!["team=qa".into()], ..KeyLimits::default() }.into());
    key.idempotency = Some(Idempotency { key: "once".into(), digest: [0; 32] });
    let results = [
        service.task_service().update_task(&key, task, None, noop(service)).await.map(drop),
        service.task_service().start_job(&key, task, None).await.map(drop),
        service.task_service().delete_task(&key, task, None).await,
    ];
    assert!(results.iter().all(|result| matches!(result, Err(ServiceError::NoSuchTask))), "{results:?}");
}
