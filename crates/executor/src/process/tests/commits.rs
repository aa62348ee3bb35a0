//! Steps that are repeated after they have made a commit.

use escapement_domain::tasks::script::{InterpreterSource, Script};

use super::renames::run_action;
use super::*;

const CLONE: &str = "git init --bare ../remote; git clone ../remote .; git config user.name a; git config user.email a@example.com
    git commit --allow-empty -m first; git push; echo 7 > data";
const COMMIT: &str = "git add -A; git commit -m data; false";
const PUBLISH: &str = "git add -A; git commit -m data || exit 0; git push";

/// Runs attempts, each with its step and whether it succeeds, and compares the subjects of the pushed commits.
async fn check(attempts: &[(usize, &str, bool)], pushed: &str) {
    let host = tempfile::tempdir().unwrap();
    let compare = format!("test \"$(git -C ../remote log --format=%s | xargs)\" = '{pushed}'");
    for (step, text, succeeds) in [&[(0, CLONE, true)], attempts, &[(9, &compare, true)]].concat() {
        let mut process = ProcessAction::new("bash");
        process.env.insert("HOME".into(), host.path().display().to_string());
        let mut action = Action::Process(process);
        action.change_setup(|setup| {
            setup.script = Some(Script::new(text, InterpreterSource::Default));
            setup.workspace.get_or_insert_default().git = Some("/remote".into());
        });
        let end = run_action(host.path(), step, action).await;
        assert_eq!(end == exit(0), succeeds, "{text}: {end:?}");
    }
}

#[tokio::test]
async fn a_repeated_step_must_make_its_unpushed_commit_again() {
    check(&[(1, COMMIT, false), (2, "true", true), (1, COMMIT, false), (1, PUBLISH, true)], "data first")
        .await;
    check(&[(1, COMMIT, false), (1, "false", false), (1, "git push", false)], "first").await;
}

#[tokio::test]
async fn pushed_commits_and_those_of_other_steps_stay() {
    check(&[(1, &format!("{PUBLISH}; false"), false), (1, "git push", true)], "data first").await;
    check(&[(1, "false", false), (2, COMMIT, false), (1, "git push", true)], "data first").await;
}

#[tokio::test]
async fn a_repeated_step_creates_its_branch_and_its_tag_again() {
    let release = "trunk=$(git branch --show-current); git checkout -b release/1; git add -A; git commit -m data; git tag v1";
    let refused = format!("{release}; false");
    let accepted = format!("{release}; git push origin HEAD:$trunk v1");
    check(&[(1, &refused, false), (1, &refused, false), (1, &accepted, true)], "data first").await;
}

#[tokio::test]
async fn what_a_step_has_pulled_and_what_an_earlier_step_has_committed_stay() {
    let upstream = "git clone ../remote ../other; cd ../other; git -c user.name=b -c user.email=b@example.com commit \
                    --allow-empty -m upstream; git push";
    let earlier = "touch own; git add own; git commit -m earlier";
    let rebase = "git add data; git commit -m data; git pull --rebase";
    let (refused, accepted) = (format!("{rebase}; false"), format!("{rebase}; git push"));
    let attempts = [(1, upstream, true), (2, earlier, true), (3, &*refused, false), (3, &*accepted, true)];
    check(&attempts, "data earlier upstream first").await;
}

const TRACK: &str = "echo other > notes; git add -A; git commit -m tracked; git push";
const APPEND: &str = "echo 8 >> data; git commit -m appended data";

#[tokio::test]
async fn a_repeated_step_finds_the_tracked_files_as_the_earlier_steps_left_them() {
    let refused = format!("{APPEND}; rm notes; touch cache; false");
    let accepted = format!("{APPEND}; git push");
    let compare = "test \"$(git -C ../remote show HEAD:data | xargs) $(xargs < notes)\" = '7 8 other edit'; test -e cache";
    let attempts = [
        (1, TRACK, true),
        (2, "echo edit >> notes", true),
        (3, &*refused, false),
        (3, "echo 8 >> data; false", false),
        (4, "true", true),
        (3, &*accepted, true),
        (5, compare, true),
    ];
    check(&attempts, "appended tracked first").await;
}

#[tokio::test]
async fn a_step_is_not_repeated_if_its_commit_and_the_edits_of_another_step_are_mixed() {
    let refused = format!("{APPEND}; false");
    let accepted = format!("{APPEND}; git push");
    let attempts = [
        (1, TRACK, true),
        (2, &*refused, false),
        (3, "echo edit >> notes", true),
        (2, &*accepted, false),
        (2, &*accepted, false),
        (4, "grep edit notes", true),
    ];
    check(&attempts, "tracked first").await;
}
