//! The texts about a hidden predecessor have its name for those who may see it, and only for them.
//!
//! The test of all routes finds a name that leaks. This one proves that the world has those texts at all.

use actix_web::http::Method;

use super::super::*;
use super::Reader;
use super::exceptions::{Fact, Relation};
use super::world::{JOINED_DATE, World, marker};

fn read_to_end(reader: &Client, path: &str) -> Reply {
    let token = (reader.token)(&reader.api);
    let mut request = ApiRequest::of(Method::GET, path).token(&token);
    request.is_finite = true;
    reader.system.block_on(reader.api.send(request))
}

#[test]
fn a_hidden_predecessor_is_named_only_to_those_who_see_it() {
    let world = World::new();
    let name = marker(Relation::Predecessor, Fact::Name);
    let task = |name: &str| &world.tasks.iter().find(|(_, own)| own == name).expect("a task").0;
    let [join, awaiting, expired, successor] = ["joined", "awaiting", "expired", "overdue"].map(task);
    let run_of = |task: &str| text(&executions(&world.admin, task)[0], "run_id");
    let [open, failed] = [run_of(awaiting), run_of(expired)];

    let waits = "waiting for `$` to succeed";
    let gave_up = "gave up after 1s of waiting for `$` to succeed";
    let overdue = "because `$` is still queued";
    let texts = [
        (format!("/api/scheduled-tasks/{join}/explain"), waits),
        (format!("/api/scheduled-tasks/{awaiting}/explain"), waits),
        (format!("/api/executions/{open}/why"), waits),
        (format!("/api/executions/{failed}/why"), "waited for `$` to succeed"),
        (format!("/api/executions/{failed}"), gave_up),
        (format!("/api/executions/{failed}/causes"), gave_up),
        (format!("/api/scheduled-tasks/{expired}/errors"), gave_up),
        (format!("/api/scheduled-tasks/{expired}/events"), gave_up),
        ("/api/problems".into(), gave_up),
        (format!("/api/scheduled-tasks/{successor}/events"), overdue),
        (format!("/api/events/stream?follow=false&after=0&task={successor}"), overdue),
    ];
    let rerun = json!({ "date": JOINED_DATE, "confirm": [join] });

    for (reader, placeholder) in [
        (world.admin.clone(), None),
        (world.client(Reader::Key), Some("(hidden)")),
        (world.client(Reader::Grantee), Some("(hidden)")),
    ] {
        let assert_shows = |reply: Reply, words: &str| {
            let own = if words == overdue { format!("{name}late") } else { format!("{name}load") };
            let expected = words.replace('$', placeholder.unwrap_or(&own));
            assert!(reply.text.contains(&expected), "{expected}: {}", reply.text);
        };
        for (path, words) in &texts {
            assert_shows(read_to_end(&reader, path), words);
        }
        let refused = reader.post(&format!("/api/scheduled-tasks/{join}/rerun"), &rerun);
        refused.problem(409, "rerun_refused");
        assert_shows(refused, "its predecessor `$` has not succeeded");

        // A search must not spell the name out either.
        let found = |words: &str| reader.list(&format!("/api/executions?task_id={expired}&error={words}"));
        assert!(!found("gave").is_empty());
        assert_eq!(found(&name).is_empty(), placeholder.is_some());
    }

    // Runs are closed to limited keys.
    let run = world.client(Reader::Grantee).get(&format!("/api/runs/{failed}")).to_string();
    assert!(run.contains(&gave_up.replace('$', "(hidden)")), "{run}");
}
