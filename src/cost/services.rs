//! The cost of requests that involve the replicated state: applying tasks, resolving names, linking chains,
//! and warnings.

use escapement_base::limits::{
    AWAITED_PER_TASK_MAX, BULK_TASKS_MAX, CHAIN_DEPTH_MAX, CHANGES_PER_COMMAND_MAX, DEFINITION_BYTES_MAX,
};
use escapement_domain::tasks::action::{Action, ProcessAction};
use escapement_domain::tasks::definition::Definition;
use escapement_formats::json;
use escapement_schedule::trigger::Trigger;
use escapement_security::Role;
use escapement_service::tasks::batch::TaskChangeError;
use escapement_service::testing::{TestNode, caller};
use escapement_service::{Caller, Service, ServiceError};
use serde_json::{Value, json};

use super::{BODY_BYTES, Budget, Generator, check};

/// Bytes of the largest body of `apply`.
const APPLY_BYTES: usize = 32 * BODY_BYTES;

fn with_node(work: impl AsyncFnOnce(&Service, &Caller)) {
    actix_web::rt::System::new().block_on(async {
        let node = TestNode::newest();
        tokio::task::yield_now().await;
        work(&node.service, &caller("ada", "acme", &[Role::Admin])).await;
    });
}

async fn apply(service: &Service, caller: &Caller, body: &str) -> Result<(), TaskChangeError> {
    service
        .task_service()
        .apply_tasks(caller, json::parse(body.as_bytes()).expect("JSON"), false)
        .await
        .map(drop)
}

fn task(name: &str, after: &[String]) -> Value {
    let trigger = if after.is_empty() {
        json!({ "type": "manual" })
    } else {
        json!({ "type": "after", "tasks": after })
    };
    json!({ "name": name, "trigger": trigger, "action": { "type": "queue", "queue": "a" } })
}

#[test]
fn applying_the_longest_list() {
    let input = |_: &mut Generator| format!(r#"{{"delete":[{}0]}}"#, "0,".repeat(APPLY_BYTES / 2 - 8));
    check(Budget { million_instructions: None, mebibytes: 48 }, input, |body| {
        with_node(async |service, caller| {
            apply(service, caller, body).await.expect_err("too many");
        });
    });
}

#[test]
fn applying_the_most_tasks_with_errors_in_each() {
    let input = |generator: &mut Generator| {
        let task = |generator: &mut Generator| format!(r#"{{"{}":0}}"#, generator.word(8));
        format!(r#"{{"tasks":[{}]}}"#, generator.items(BULK_TASKS_MAX * 15, task))
    };
    check(Budget::new(500, 48), input, |body| {
        with_node(async |service, caller| {
            let error = apply(service, caller, body).await.expect_err("invalid").error;
            assert!(matches!(error, ServiceError::Invalid { faults: errors } if errors.len() == 1_000));
        });
    });
}

/// The unknown names differ only in the order of their letters, so the Bloom filters of the existing tasks
/// rule none out.
#[test]
fn resolving_many_names_among_many_tasks() {
    let input = |generator: &mut Generator| {
        let existing: Vec<Value> =
            (0..CHANGES_PER_COMMAND_MAX).map(|index| task(&format!("aaababbbaa{index}"), &[])).collect();
        let mut unknown = || (0..24).map(|_| ['a', 'b'][generator.below(2)]).collect::<String>();
        let wanted: Vec<Value> = (0..CHANGES_PER_COMMAND_MAX)
            .map(|_| task("a", &[(); AWAITED_PER_TASK_MAX].map(|()| unknown())))
            .collect();
        format!("{}\n{}", json!({ "tasks": existing }), json!(wanted))
    };
    check(Budget::new(700, 56), input, |bodies| {
        let (existing, wanted) = bodies.split_once('\n').expect("two lines");
        with_node(async |service, caller| {
            apply(service, caller, existing).await.expect("created");
            let tasks = json::parse(wanted.as_bytes()).expect("JSON").elements().expect("a list");
            let names = service.task_service().names_in(caller, &tasks).await.expect("resolved");
            assert!(names.len() > 16_000 && names.values().all(Vec::is_empty));
        });
    });
}

/// A chain that forks and joins at every other level has 2^31 paths, and a new first task changes the root of
/// every task in it.
#[test]
fn moving_the_deepest_chain_of_diamonds() {
    let input = |generator: &mut Generator| {
        let mut tasks = vec![task("top", &[]), task("new", &[])];
        let mut join = "top".to_owned();
        for _ in 0..(CHAIN_DEPTH_MAX - 2) / 2 {
            let sides = [generator.word(8), generator.word(8)];
            tasks.extend(sides.iter().map(|side| task(side, std::slice::from_ref(&join))));
            join = generator.word(8);
            tasks.push(task(&join, &sides));
        }
        format!("{}\n{}", json!({ "tasks": tasks }), json!({ "tasks": [task("top", &["new".into()])] }))
    };
    check(Budget::new(200, 48), input, |bodies| {
        with_node(async |service, caller| {
            for body in bodies.lines() {
                apply(service, caller, body).await.expect("applied");
            }
        });
    });
}

/// A warning names its variable, and half of the definition is the name of that variable.
#[test]
fn warnings_about_many_missing_secrets() {
    let input = |generator: &mut Generator| {
        generator
            .items(DEFINITION_BYTES_MAX / 3, |generator| format!("{{{{secrets.{}}}}}", generator.word(4)))
    };
    check(Budget::new(200, 48), input, |value| {
        let mut program = ProcessAction::new("/bin/true");
        program.env.insert("A".repeat(value.len() - 16) + "_TOKEN", value.to_owned());
        let definition = Definition::new("a", Trigger::Manual, Action::Process(program));
        with_node(async |service, caller| {
            assert!(!service.task_service().warnings(caller, &definition).await.is_empty())
        });
    });
}
