//! `audit fires`: prints the reconciliation of a time range, from a node or an archive, and sets the exit
//! status.
//!
//! Does not contain: classifying occurrences, which is in the `audit` module.

use std::collections::BTreeMap;

use escapement_audit::Archive;
use escapement_audit::fires::{Fire, FiresOptions, Range, Totals, archived_fires};
use escapement_domain::identifier::TaskId;
use escapement_domain::task::definition::Definition;
use escapement_responses::schedules::fires::{AuditedFire, AuditedFires, AuditedHosts, FireTotals};
use serde_json::json;

use super::client::{Client, Request};
use super::connection::Output;
use super::failure::Failure;
use super::progress::Progress;
use super::response::WithJson;
use super::screen::{Screen, note, or_dash, or_empty};
use super::table::{Narrow, Table, visible};

/// Page size.
const PAGE: u32 = 1_000;

/// The outcomes of the occurrences in a time range.
#[derive(Debug)]
pub(super) struct FireReconciliation {
    items: Vec<WithJson<AuditedFire>>,
    totals: WithJson<FireTotals>,
    as_of: String,
}

impl FireReconciliation {
    /// Fetches the reconciliation from a node, page by page.
    pub(super) async fn fetch(
        client: &Client,
        range: Range,
        tenant: Option<String>,
        task: Option<TaskId>,
    ) -> Result<Self, Failure> {
        let mut items = Vec::new();
        let mut cursor: Option<String> = None;
        loop {
            let request = Request::get(["api", "audit", "fires"])
                .query("from", Some(range.from))
                .query("to", Some(range.to))
                .query("task", task)
                .query("tenant", tenant.as_ref())
                .query("limit", Some(PAGE))
                .query("cursor", cursor.as_ref());
            let page: AuditedFires<WithJson<AuditedFire>, WithJson<FireTotals>> =
                client.fetch(&request).await?;
            cursor = page.next_cursor.filter(|_| !page.items.is_empty());
            items.extend(page.items);
            if cursor.is_none() {
                return Ok(Self { items, totals: page.totals, as_of: page.as_of });
            }
        }
    }

    /// Reconciles an archive.
    pub(super) fn archived(archive: &Archive, options: FiresOptions) -> Result<Self, Failure> {
        let mut progress = Progress::new("events read");
        let (as_of, tenants) = archived_fires(archive, &options, &mut |done, all| progress.show(done, all))?;
        progress.finish();
        let all: Vec<Fire> = tenants.iter().flat_map(|tenant| tenant.fires.iter().cloned()).collect();
        let items = tenants
            .iter()
            .flat_map(|tenant| tenant.fires.iter().map(|fire| AuditedFire::of(fire, &tenant.tenant)));
        Ok(Self {
            items: items.map(WithJson::new).collect::<Result<_, _>>()?,
            totals: WithJson::new(Totals::of(&all).into())?,
            as_of: as_of.to_string(),
        })
    }

    /// Prints the reconciliation. Fails if any occurrence was missed or has two outcomes, or a host has no outcome or two.
    pub(super) fn show(self, screen: &mut Screen<'_>) -> Result<(), Failure> {
        match screen.output {
            Output::Json => {
                let output = json!({ "items": self.items, "totals": self.totals, "as_of": self.as_of });
                screen.line(&output.to_string())?;
            }
            Output::Table => screen.text(&self.table())?,
        }
        if self.totals.unexpected > 0 {
            note(
                "some fires match no definition or should have been skipped; they may have been scheduled with different time zone data than this program has",
            );
        }
        let mut hosts = self.items.iter().flat_map(|fire| &fire.hosts).flat_map(|step| &step.exceptions);
        let has_discrepancy = hosts.any(|host| host.is_discrepancy);
        if has_discrepancy {
            note(
                "the log records no outcome, or more than one, for some hosts: see `missing` and `duplicate`",
            );
        }
        let has_duplicate = self.items.iter().any(|fire| fire.reason.as_deref() == Some("duplicate"));
        if has_duplicate {
            note("the log records more than one outcome for some lent occurrences: see `duplicate`");
        }
        if self.totals.missed == 0 && !has_discrepancy && !has_duplicate {
            Ok(())
        } else {
            Err(Failure::Reported)
        }
    }

    fn table(&self) -> String {
        let mut table =
            Table::new(["OCCURRENCE", "TASK", "STATUS", "REASON", ">LATE MS", "EXECUTION", ">LOG INDEX"])
                .narrowing(&[Narrow::IdEnd("TASK"), Narrow::Hide("LOG INDEX"), Narrow::Hide("EXECUTION")]);
        for fire in &self.items {
            table.row([
                fire.at.clone(),
                fire.task_id.clone(),
                fire.status.clone(),
                or_empty(&fire.reason),
                or_empty(&fire.lateness_ms),
                or_dash(&fire.execution_id),
                or_dash(&fire.log_index),
            ]);
        }
        let FireTotals { on_time, late, delayed_by_overlap, skipped, missed, pending, unexpected } =
            *self.totals;
        let totals = format!(
            "{on_time} on_time, {late} late, {delayed_by_overlap} delayed_by_overlap, {skipped} skipped, \
             {missed} missed, {pending} pending, {unexpected} unexpected"
        );
        let listed = if table.is_empty() { String::new() } else { format!("{table}\n") };
        let steps =
            self.items.iter().flat_map(|fire| fire.hosts.iter().map(move |step| hosts_text(fire, step)));
        let hosts: String = steps.chain(self.unreported_lines()).collect();
        let gap = if hosts.is_empty() { "" } else { "\n" };
        format!("{listed}{hosts}{gap}{totals}; as of {}\n", self.as_of)
    }

    /// A line for each host with lent occurrences that are due and not reported.
    fn unreported_lines(&self) -> Vec<String> {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        // Timestamps have a fixed width, so their text sorts by time.
        let due = self.items.iter().filter(|fire| fire.status == "pending" && fire.at <= self.as_of);
        for host in due.filter_map(|fire| fire.lent_to.as_deref()) {
            *counts.entry(host).or_default() += 1;
        }
        let line =
            |(host, count)| visible(&format!("waiting for host {host}: {count} due and not reported")) + "\n";
        counts.into_iter().map(line).collect()
    }
}

/// A line with the counts of a step's hosts, and one for each host that did not succeed.
fn hosts_text(fire: &AuditedFire, hosts: &AuditedHosts) -> String {
    let AuditedHosts { step, total, ran, succeeded, exceptions } = hosts;
    let step = if step == Definition::HOSTS_STEP { String::new() } else { format!(" step {step}") };
    let counts = match total {
        0 => "no host matched".to_owned(),
        _ => format!("ran on {ran} of {total} hosts, succeeded on {succeeded}"),
    };
    let mut lines = vec![format!("{} {}{step}: {counts}", fire.at, fire.task_id)];
    for host in exceptions {
        let ran = if host.ran { "" } else { ", did not run" };
        let why = host.explanation.lines().next().unwrap_or_default();
        lines.push(format!("  {}: {}{ran}: {why}", host.host, host.status));
    }
    lines.iter().map(|line| visible(line) + "\n").collect()
}

#[cfg(test)]
mod tests {
    use chrono_tz::Tz;

    use super::super::fixtures::read;
    use super::super::zone::Zone;
    use super::*;

    fn reconciliation(missed: u64) -> FireReconciliation {
        let totals = json!({ "on_time": 1, "late": 0, "delayed_by_overlap": 0, "skipped": 0, "missed": missed, "pending": 0,
                             "unexpected": 0 });
        let fire = json!({ "tenant": "acme", "at": "2026-03-01T02:00:00.000Z", "task_id": "t", "status": "on_time",
                           "lateness_ms": 3, "execution_id": "e", "log_index": 7 });
        FireReconciliation {
            items: vec![read(fire)],
            totals: read(totals),
            as_of: "2026-03-01T03:00:00.000Z".into(),
        }
    }

    fn show(reconciliation: FireReconciliation, output: Output) -> (String, bool) {
        let mut out = Vec::new();
        let shown = reconciliation.show(&mut Screen {
            out: &mut out,
            output,
            zone: Zone(Tz::UTC),
            style: Default::default(),
        });
        (String::from_utf8(out).expect("a text"), shown.is_ok())
    }

    #[test]
    fn hosts_that_did_not_succeed_are_listed_and_a_discrepancy_is_a_failure() {
        for (status, is_discrepancy) in [("skipped", false), ("missing", true)] {
            let host = json!({ "host": "web-3", "status": status, "ran": false, "is_discrepancy": is_discrepancy,
                               "explanation": "why" });
            let hosts =
                json!([{ "step": "hosts", "total": 3, "ran": 2, "succeeded": 2, "exceptions": [host] }]);
            let fire = json!({ "tenant": "acme", "at": "noon", "task_id": "t", "status": "on_time", "hosts": hosts });
            let fires = FireReconciliation { items: vec![read(fire)], ..reconciliation(0) };
            let (text, succeeded) = show(fires, Output::Table);
            let expected = format!(
                "noon t: ran on 2 of 3 hosts, succeeded on 2\n  web-3: {status}, did not run: why\n\n"
            );
            assert!(text.contains(&expected), "{text}");
            assert_eq!(succeeded, !is_discrepancy);
        }
    }

    #[test]
    fn hosts_that_have_not_reported_due_occurrences_are_named() {
        let lent = |at: &str| {
            read(
                json!({ "tenant": "acme", "at": at, "task_id": "t", "status": "pending", "lent_to": "edge-1" }),
            )
        };
        let items = vec![lent("2026-03-01T02:00:00.000Z"), lent("2026-03-01T04:00:00.000Z")];
        let (text, succeeded) = show(FireReconciliation { items, ..reconciliation(0) }, Output::Table);
        assert!(succeeded && text.contains("waiting for host edge-1: 1 due and not reported\n"), "{text}");
    }

    #[test]
    fn a_reconciliation_ends_with_totals_and_a_miss_is_a_failure() {
        let expected = "\
OCCURRENCE                TASK  STATUS   REASON  LATE MS  EXECUTION  LOG INDEX
2026-03-01T02:00:00.000Z  t     on_time                3  e                  7

1 on_time, 0 late, 0 delayed_by_overlap, 0 skipped, 0 missed, 0 pending, 0 unexpected; as of 2026-03-01T03:00:00.000Z
";
        assert_eq!(show(reconciliation(0), Output::Table), (expected.to_owned(), true));
        let (json, succeeded) = show(reconciliation(1), Output::Json);
        assert!(!succeeded && json.contains("\"missed\":1"), "{json}");
        let nothing = FireReconciliation { items: Vec::new(), ..reconciliation(0) };
        assert!(show(nothing, Output::Table).0.starts_with("1 on_time, "));
    }
}
