//! Every line of `vectors/cron.jsonl`: the next instants of crontab expressions, many of them across changes
//! of clocks, as Debian's cron would have them.

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_schedule::Schedule;
use escapement_schedule::trigger::{Dst, Syntax, Trigger};

/// Describes how a line differs from the evaluator's result; `None` if it matches.
fn difference(line: &str) -> Option<String> {
    let vector: serde_json::Value = serde_json::from_str(line).expect("each line is an object");
    let text = |key: &str| vector[key].as_str().expect("each value is a text").to_owned();
    let trigger = Trigger::Cron {
        expression: text("expr"),
        timezone: text("tz"),
        dst: Dst::default(),
        syntax: Syntax::Crontab,
    };
    let expected: Vec<String> = vector["next"]
        .as_array()
        .expect("next is a list")
        .iter()
        .map(|instant| Timestamp::parse(instant.as_str().expect("a text")).expect("an instant").to_string())
        .collect();
    let from = Timestamp::parse(&text("from")).expect("an instant");
    let actual: Vec<String> = match Schedule::compile(&trigger, TaskId(0), from) {
        Ok(schedule) => {
            schedule.between(from, Timestamp::MAX).take(expected.len()).map(|next| next.to_string()).collect()
        }
        Err(error) => vec![error.to_string()],
    };
    (actual != expected).then(|| format!("{line}\n  returns {actual:?}"))
}

#[test]
fn every_vector_matches_debian_cron() {
    let differences: Vec<String> =
        include_str!("vectors/cron.jsonl").lines().filter_map(difference).collect();
    assert!(differences.is_empty(), "{} differ:\n{}", differences.len(), differences.join("\n"));
}
