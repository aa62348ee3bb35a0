//! A rollout by host on real agents.

use std::fs;

use serde_json::json;

use crate::agents::fleet;
use crate::harness::api::text;
use crate::harness::definitions::{await_status, due_in, executions};
use crate::harness::program::run_cli;
use crate::harness::wait::{eventually, instant_in};

#[test]
fn retries_continue_a_failed_host_with_its_own_results_before_they_take_the_next() {
    let (cluster, api, _agents) = fleet(3);
    let trace = cluster.scratch_dir().join("trace");
    let from = instant_in(-1_000);
    let script = |line: &str| format!("#!/bin/sh -e\nexec >>{}\n{line}", trace.display());
    let upgrade =
        format!("echo upgrade $OLD; [ $OLD != web-2 ] || [ $(grep -c upgrade {}) = 4 ]", trace.display());
    let task = api.create_id(&json!({
        "name": "patch",
        "trigger": due_in(2_000),
        "hosts": { "run": "each", "order": "by_host", "batch": [1], "stop_after_failures": 1 },
        "steps": [
            { "name": "drain", "hosts": { "names": ["web-1"] },
              "script": script("echo drain $MATRIX_HOST; echo old=$MATRIX_HOST >$ESCAPEMENT_RESULT_FILE") },
            { "name": "warm", "if": "matrix.host == 'web-2'", "allow_failure": true, "script": script("echo warm; false") },
            { "name": "upgrade", "env": { "OLD": "{{steps.drain.result.old}}" }, "script": script(&upgrade) },
        ],
        "finally": { "report": { "script": script("echo report") } },
    }));
    let id = eventually("the task fires", || executions(&api, &task).first().map(|run| text(run, "id")));

    await_status(&api, &id, "failed");
    run_cli(&api, &["run", "retry", &id, "--from", "upgrade", "--wait"], None).expect(1);
    run_cli(&api, &["run", "retry", &id, "--wait"], None).expect(0);
    assert_eq!(
        fs::read_to_string(&trace)
            .expect("a trace")
            .replace('\n', ",")
            .split_terminator(",report,")
            .collect::<Vec<_>>(),
        [
            "drain web-1,upgrade web-1",
            "drain web-2,warm,upgrade web-2",
            "upgrade web-2",
            "drain web-2,warm,upgrade web-2",
            "drain web-3,upgrade web-3"
        ]
    );
    run_cli(&api, &["audit", "fires", "--from", &from, "--to", &instant_in(0), "--task", &task], None)
        .expect(0);
}
