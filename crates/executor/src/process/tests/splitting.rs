//! `escapement tests split`, as a shard's program calls it.

use std::collections::BTreeMap;

use escapement_domain::workflows::split::{COUNT_VARIABLE, INDEX_VARIABLE};

use super::artifacts::{Scenario, error_of};
use super::*;
use crate::Sandbox;
use crate::launcher::check_sandbox_support;
use crate::test_plan::PLAN_PATH;

const PLAN: &str = r#"{"durations": [["a::t", 10], ["b::t", 90], ["c::t", 20]]}"#;

pub(super) fn second_of_two() -> BTreeMap<String, String> {
    [INDEX_VARIABLE, COUNT_VARIABLE].map(|name| (name.into(), "2".into())).into()
}

fn shard(script: &str) -> ProcessAction {
    let mut action = Action::Process(shell(script));
    crate::test_plan::TestPlan::announce(&mut action, true);
    let Action::Process(mut action) = action else { unreachable!() };
    action.env.extend(second_of_two());
    action
}

fn planned(plan: &'static str) -> Scenario {
    let mut scenario = Scenario::unprivileged();
    scenario.exchange.inputs = vec![(PLAN_PATH, Ok(plan))];
    scenario
}

#[tokio::test]
async fn another_user_in_a_sandbox_gets_its_part_and_leaves_a_receipt() {
    let mut scenario = planned(PLAN);
    let read = ["/usr", "/bin", "/lib", "/lib64"].map(Into::into).into();
    let sandbox = Sandbox { read, write: Vec::new(), network: false };
    scenario.files.sandbox = Some(sandbox).filter(|sandbox| check_sandbox_support(sandbox).is_ok());

    let script = r"printf 'c\nb' > one; echo a > two; escapement tests split one two
        printf 'a\nb\nc\n' | escapement tests split; ls -A $ESCAPEMENT_ARTIFACTS";
    let finished = scenario.run(shard(script)).await;
    assert!(matches!(finished.end, AttemptEnd::Succeeded { .. }), "{finished:?}");
    assert_eq!(scenario.output.of(OutputStream::Stdout), ["c", "a", "c", "a"]);
    assert_eq!(*scenario.exchange.stored.lock(), b"2\ta\n1\tb\n2\tc\n");
}

#[tokio::test]
async fn a_shard_that_did_not_get_its_part_fails_despite_its_exit_code() {
    for (plan, script, expected) in [
        (PLAN, "true | escapement tests split | cat", "is empty"),
        (PLAN, "escapement tests split missing || true", "cannot read the list"),
        (PLAN, "seq 200001 | escapement tests split | cat", "more than 200000 names"),
        (PLAN, "for name in a b; do echo $name | escapement tests split; done; true", "another list"),
        (PLAN, "true", "did not call"),
        (r#"{"problem": "no disk"}"#, "echo a | escapement tests split", "no disk"),
    ] {
        let finished = planned(plan).run(shard(script)).await;
        assert!(error_of(&finished).contains(expected), "{script}: {finished:?}");
    }
}

#[tokio::test]
async fn an_empty_part_needs_no_report_and_a_runner_may_split_by_itself() {
    let idle = ProcessAction { junit: Some("report.xml".into()), ..shard("echo a | escapement tests split") };
    for action in [idle, shard("test $ESCAPEMENT_SHARD_INDEX/$ESCAPEMENT_SHARD_COUNT = 2/2")] {
        let finished = planned(PLAN).run(action).await;
        assert!(matches!(finished.end, AttemptEnd::Succeeded { .. }), "{finished:?}");
    }
}

#[tokio::test]
async fn other_commands_reach_the_installed_binary() {
    let scenario = planned(PLAN);
    scenario.run(shard("echo 'echo \"$2\"' > escapement; chmod +x escapement; PATH=${PATH%%:*}:$PWD escapement get 'a b'")).await;
    assert_eq!(scenario.output.of(OutputStream::Stdout), ["a b"]);
}
