//! The list of open problems, as `status` shows it. The node decides what is a problem.

use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::response::WithJson;
use escapement_client::screen::short_time;
use escapement_client::table::visible;
use escapement_client::zone::Zone;
use escapement_responses::open_problems::{OpenProblem, OpenProblemPage, undone_work};

use crate::tasks::ledger::view::status_section;

/// The problems that are fetched: one page of the API.
const FETCHED_MAX: u32 = 1_000;
/// The problems that are shown as text.
const SHOWN_MAX: usize = 20;

/// What a node says about the health of a tenant.
pub(super) enum Health {
    Known(WithJson<OpenProblemPage>),
    /// The reason why the node cannot say.
    Unknown(String),
}

impl Health {
    pub(super) async fn fetch(client: &Client) -> Result<Self, Failure> {
        match client.fetch(&Request::get(["api", "problems"]).query("limit", Some(FETCHED_MAX))).await {
            Ok(page) => Ok(Self::Known(page)),
            // Nodes of 0.5.0 lack the route.
            Err(Failure::Refused(refusal)) if refusal.status == 404 => {
                Ok(Self::Unknown("the node is too old to list problems; try `escapement ledger`".into()))
            }
            Err(Failure::Refused(refusal)) if refusal.status >= 500 => Ok(Self::Unknown(refusal.detail)),
            Err(failure) => Err(failure),
        }
    }

    pub(super) fn page(&self) -> Option<&WithJson<OpenProblemPage>> {
        match self {
            Self::Known(page) => Some(page),
            Self::Unknown(_) => None,
        }
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.page().is_some_and(|page| page.healthy)
    }

    /// Whether a warning of the cluster says only what a problem in the text says: a certificate's end, or that a node is offline.
    pub(super) fn repeats(&self, warning: &str) -> bool {
        let mut shown = self.page().into_iter().flat_map(|page| page.items.iter().take(SHOWN_MAX));
        shown.any(|problem| match problem.subject.strip_prefix("node-") {
            Some(node) if problem.kind == "host" => warning == format!("node {node} does not respond"),
            _ => problem.kind == "expiring" && warning.contains(&problem.cause),
        })
    }

    /// The problems, or one line that says that there are none.
    pub(super) fn problems(&self, zone: Zone) -> String {
        let page = match self {
            Self::Known(page) => page,
            Self::Unknown(reason) => return format!("the health is unknown: {}\n", visible(reason)),
        };
        let mut text = match (page.total, page.is_partial) {
            (0, false) => "healthy: nothing needs attention\n".to_owned(),
            (0, true) => "the health is unknown: there is too much to check\n".to_owned(),
            (1, false) => "1 problem needs attention\n".to_owned(),
            (total, false) => format!("{total} problems need attention\n"),
            (total, true) => format!("{total} or more problems need attention\n"),
        };
        text.extend(page.items.iter().take(SHOWN_MAX).map(|problem| entry(problem, zone)));
        if page.total > SHOWN_MAX {
            text += &format!("and {} more; `escapement status -o json` lists them\n", page.total - SHOWN_MAX);
        }
        text
    }

    /// The sections on what has failed or was late, but is no problem any more.
    pub(super) fn last_day(&self) -> [String; 2] {
        self.page().map_or_else(Default::default, |page| {
            let title = "failed or missed in the last day, and a later run has succeeded";
            let mut failed = status_section(title, &page.recently_failed);
            if page.recently_failed.iter().any(|item| item.verdict == "failed") {
                failed += "a later run does not redo a failed job; list them with `escapement execution dead-letters`\n";
            }
            [failed, status_section("late in the last day", &page.recently_late)]
        })
    }
}

fn entry(problem: &OpenProblem, zone: Zone) -> String {
    let since = short_time(&problem.since, zone);
    let state = match problem.kind.as_str() {
        "host" => "unavailable",
        "shard" => "silent",
        "memory" => "short of memory",
        "left_out" => "hosts left out",
        "alert" => "raised",
        "destination" => "not delivering",
        other => other,
    };
    let mut lines = vec![format!("{}: {state} since {since}", problem.subject)];
    lines.push(format!("  {}", problem.cause));

    let dates = problem.occurrences.iter().map(|occurrence| occurrence.date.clone()).collect();
    lines.extend(undone_work(dates, problem.is_recovered).map(|undone| format!("  {undone}")));
    lines.extend(problem.remedies.iter().map(|it| format!("  {}: {}", it.purpose, it.command)));
    lines.iter().map(|line| visible(line) + "\n").collect()
}

#[cfg(test)]
mod tests {
    use chrono_tz::Tz;
    use serde_json::{Value, json};

    use super::*;

    fn health(items: &[Value], is_partial: bool) -> Health {
        let page = json!({
            "healthy": items.is_empty() && !is_partial, "total": items.len(), "is_partial": is_partial, "items": items,
            "next_cursor": null, "recently_failed": [], "recently_late": [],
        });
        Health::Known(serde_json::from_value(page).expect("a page"))
    }

    #[test]
    fn the_occurrences_of_a_task_are_one_entry() {
        let occurrence = |date: &str| {
            json!({
                "task_id": "7", "task_name": "backup", "scheduled_at": format!("{date}T02:00:00Z"), "date": date,
                "verdict": "failed", "is_problem": true, "reason": null, "execution_id": null,
            })
        };
        let problem = json!({
            "kind": "failed", "subject": "backup", "cause": "exit code 3", "since": "2026-03-02T02:00:00Z",
            "remedies": [{ "purpose": "read its output", "command": "escapement logs 9" }], "tasks": [], "task_count": 1,
            "execution_id": "9", "occurrences": [occurrence("2026-03-02"), occurrence("2026-03-04")], "is_recovered": true,
        });
        let expected = "\
1 problem needs attention
backup: failed since 2026-03-02 02:00:00
  exit code 3
  2 occurrences were not done: 2026-03-02, 2026-03-04; a later one has succeeded
  read its output: escapement logs 9
";
        assert_eq!(health(&[problem], false).problems(Zone(Tz::UTC)), expected);
    }

    #[test]
    fn a_warning_is_left_out_only_if_a_problem_says_all_of_it() {
        let problem = |kind: &str, subject: &str, cause: &str| {
            json!({
                "kind": kind, "subject": subject, "cause": cause, "since": "2026-03-02T02:00:00Z", "remedies": [], "tasks": [],
                "task_count": 0, "execution_id": null, "occurrences": [], "is_recovered": false,
            })
        };
        let end = "a certificate in api.pem expires at 2026-03-20T00:00:00.000Z";
        let listed =
            [problem("host", "node-3", "the node is offline"), problem("expiring", "tls.certificate", end)];
        let health = health(&listed, false);

        assert!(health.repeats("node 3 does not respond") && health.repeats(&format!("node 1: {end}")));
        assert!(!health.repeats("node 2 does not respond"));
        assert!(!health.repeats("node 3 does not respond: without a quorum, no task fires"));
    }

    #[test]
    fn a_failed_job_that_is_no_problem_comes_with_the_command_that_lists_it() {
        let job = json!({
            "task_id": "7", "task_name": "remind", "scheduled_at": "2026-03-02T02:00:00Z", "date": "2026-03-02",
            "verdict": "failed", "is_problem": true, "reason": null, "execution_id": "9",
        });
        let page = json!({
            "healthy": true, "total": 0, "is_partial": false, "items": [], "next_cursor": null, "recently_failed": [job],
            "recently_late": [],
        });
        let [failed, _] = Health::Known(serde_json::from_value(page).expect("a page")).last_day();
        assert!(
            failed.contains("remind") && failed.contains("`escapement execution dead-letters`"),
            "{failed}"
        );
        assert_eq!(health(&[], false).last_day(), ["", ""]);
    }

    #[test]
    fn a_list_that_is_partial_or_unknown_is_not_healthy() {
        assert!(health(&[], false).is_healthy());
        for health in [health(&[], true), Health::Unknown("the ledger is catching up".into())] {
            assert!(!health.is_healthy() && health.problems(Zone(Tz::UTC)).contains("unknown"));
        }
    }
}
