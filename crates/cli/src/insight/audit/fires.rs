//! `audit fires`: prints the reconciliation of a time range, from a node or an archive, and sets the exit
//! status.
//!
//! Does not contain: classifying occurrences, which is in the `audit` module.

use std::collections::{BTreeMap, BTreeSet};

use escapement_audit::Archive;
use escapement_audit::fires::{FiresOptions, Range, Totals, archived_fires};
use escapement_base::identifier::TaskId;
use escapement_client::client::{Client, Request};
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::progress::Progress;
use escapement_client::response::WithJson;
use escapement_client::screen::{Screen, note, or_dash, or_empty};
use escapement_client::table::{Narrow, Table, visible};
use escapement_domain::tasks::definition::Definition;
use escapement_responses::schedules::fires::{AuditedFire, AuditedFires, AuditedHosts, FireTotals};
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

use super::fire_verdicts::FireVerdicts;

/// Page size.
const PAGE: u32 = 1_000;

/// The outcomes of the occurrences in a time range.
#[derive(Debug, Serialize)]
pub(crate) struct FireReconciliation {
    /// Each is an [`AuditedFire`]. There can be millions, and their text is the smallest form.
    items: Vec<Box<RawValue>>,
    totals: WithJson<FireTotals>,
    as_of: String,
    /// Only the table has them.
    #[serde(skip)]
    verdicts: FireVerdicts,
}

impl FireReconciliation {
    /// Fetches the reconciliation from a node, page by page.
    pub(crate) async fn fetch(
        client: &Client,
        range: Range,
        tenant: Option<String>,
        task: Option<TaskId>,
        output: Output,
    ) -> Result<Self, Failure> {
        let mut items = Vec::new();
        let mut cursor: Option<String> = None;
        loop {
            let request = Request::get(["api", "audit", "fires"])
                .slow()
                .query("from", Some(range.from))
                .query("to", Some(range.to))
                .query("task", task)
                .query("tenant", tenant.as_ref())
                .query("limit", Some(PAGE))
                .query("cursor", cursor.as_ref());
            let page: AuditedFires<Box<RawValue>, WithJson<FireTotals>> = client.fetch(&request).await?;
            cursor = page.next_cursor.filter(|_| !page.items.is_empty());
            items.extend(page.items);
            if cursor.is_none() {
                let verdicts = match output {
                    Output::Table if !items.is_empty() => FireVerdicts::fetch(client, range, task).await,
                    _ => FireVerdicts::default(),
                };
                return Ok(Self { items, totals: page.totals, as_of: page.as_of, verdicts });
            }
        }
    }

    /// Reconciles an archive.
    pub(crate) fn archived(
        archive: &Archive,
        options: FiresOptions,
        output: Output,
    ) -> Result<Self, Failure> {
        let mut progress = Progress::new("events read");
        let (as_of, tenants) = archived_fires(archive, &options, &mut |done, all| progress.show(done, all))?;
        progress.finish();
        let mut totals = Totals::default();
        tenants.iter().flat_map(|tenant| &tenant.fires).for_each(|fire| totals.add(fire));
        let shown = tenants.iter().filter(|tenant| output == Output::Table && !tenant.fires.is_empty());
        let verdicts = FireVerdicts::archived(archive, shown.map(|it| it.tenant.as_str()), options.range)?;
        let items = tenants
            .iter()
            .flat_map(|tenant| tenant.fires.iter().map(|fire| AuditedFire::of(fire, &tenant.tenant)));
        Ok(Self {
            items: items
                .map(|fire| to_raw_value(&fire).map_err(Failure::stopped))
                .collect::<Result<_, _>>()?,
            totals: WithJson::new(totals.into())?,
            as_of: as_of.to_string(),
            verdicts,
        })
    }

    fn fires(&self) -> impl Iterator<Item = Result<AuditedFire, Failure>> {
        self.items.iter().map(|item| serde_json::from_str(item.get()).map_err(Failure::stopped))
    }

    /// Prints the reconciliation. Fails if any occurrence was missed or the log is inconsistent.
    pub(crate) fn show(self, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let mut findings = Findings::default();
        for fire in self.fires() {
            let fire = fire?;
            findings.add(&fire, self.verdicts.name(&fire), &self.as_of);
        }
        match screen.output {
            Output::Json => screen.line(&serde_json::to_string(&self).map_err(Failure::stopped)?)?,
            Output::Table => screen.text(&self.table(&findings)?)?,
        }
        for text in findings.warnings.iter().chain(&findings.discrepancies) {
            note(text);
        }
        if self.totals.missed == 0 && findings.discrepancies.is_empty() {
            Ok(())
        } else {
            Err(Failure::Reported)
        }
    }

    fn table(&self, findings: &Findings) -> Result<String, Failure> {
        let headers =
            ["OCCURRENCE", "TASK", "VERDICT", "STATUS", "REASON", ">LATE MS", "EXECUTION", ">LOG INDEX"];
        let mut table = Table::new(headers.into_iter().chain(findings.has_timers.then_some("TIMER")))
            .narrowing(&[Narrow::Hide("LOG INDEX"), Narrow::Hide("EXECUTION"), Narrow::Cut("TASK")]);
        let mut verdicts = BTreeMap::<&str, usize>::new();
        for fire in self.fires() {
            let fire = fire?;
            self.verdicts.verdict(&fire).into_iter().for_each(|it| *verdicts.entry(it).or_default() += 1);
            let cells = [
                fire.at.clone(),
                self.verdicts.name(&fire).to_owned(),
                or_dash(&self.verdicts.verdict(&fire)),
                fire.status,
                or_empty(&fire.reason),
                or_empty(&fire.lateness_ms),
                or_dash(&fire.execution_id),
                or_dash(&fire.log_index),
            ];
            table.row(cells.into_iter().chain(fire.timer_key));
        }
        let FireTotals { on_time, late, delayed_by_overlap, skipped, missed, pending, unexpected } =
            *self.totals;
        let totals = format!(
            "{on_time} on_time, {late} late, {delayed_by_overlap} delayed_by_overlap, {skipped} skipped, \
             {missed} missed, {pending} pending, {unexpected} unexpected"
        );
        let listed = if table.is_empty() { String::new() } else { format!("{table}\n") };
        let mut hosts = findings.hosts.clone();
        for (host, count) in &findings.unreported {
            hosts += &visible(&format!("waiting for host {host}: {count} due and not reported"));
            hosts.push('\n');
        }
        let gap = if hosts.is_empty() { "" } else { "\n" };
        let verdicts = if verdicts.is_empty() {
            String::new()
        } else {
            let counts = Vec::from_iter(verdicts.iter().map(|(name, count)| format!("{count} {name}")));
            format!("verdicts: {}\n", counts.join(", "))
        };
        Ok(format!("{listed}{hosts}{gap}{verdicts}{totals}; as of {}\n", self.as_of))
    }
}

/// What is printed besides the rows and their totals.
#[derive(Default)]
struct Findings {
    has_timers: bool,
    /// The lines about runs on each host.
    hosts: String,
    /// For each host, the number of lent occurrences that are due and not reported.
    unreported: BTreeMap<String, usize>,
    warnings: BTreeSet<&'static str>,
    /// Notes that make the command fail.
    discrepancies: BTreeSet<&'static str>,
}

impl Findings {
    fn add(&mut self, fire: &AuditedFire, task: &str, as_of: &str) {
        self.has_timers |= fire.timer_key.is_some();
        self.hosts.extend(fire.hosts.iter().map(|step| hosts_text(fire, task, step)));
        // Timestamps have a fixed width, so their text sorts by time.
        if let Some(host) = fire.lent_to.as_ref().filter(|_| fire.status == "pending" && *fire.at <= *as_of) {
            *self.unreported.entry(host.clone()).or_default() += 1;
        }
        if fire.hosts.iter().flat_map(|step| &step.exceptions).any(|host| host.is_discrepancy) {
            self.discrepancies.insert(
                "the log records no outcome, or more than one, for some hosts: see `missing` and `duplicate`",
            );
        }
        let (notes, text) = match (&*fire.status, fire.reason.as_deref()) {
            ("unexpected", _) if fire.timer_key.is_some() => {
                (&mut self.discrepancies, "the log is inconsistent about some timers: see `unexpected`")
            }
            (_, Some("duplicate")) => (
                &mut self.discrepancies,
                "the log records more than one outcome for some lent occurrences: see `duplicate`",
            ),
            ("unexpected", _) => (
                &mut self.warnings,
                "some fires match no definition or should have been skipped; they may have been scheduled with different time zone data than this program has",
            ),
            (_, Some("overdue")) => {
                (&mut self.warnings, "some timers are due and have not fired yet: see `overdue`")
            }
            _ => return,
        };
        notes.insert(text);
    }
}

/// A line with the counts of a step's hosts, and one for each host that did not succeed.
fn hosts_text(fire: &AuditedFire, task: &str, hosts: &AuditedHosts) -> String {
    let AuditedHosts { step, total, ran, succeeded, exceptions } = hosts;
    let step = if step == Definition::HOSTS_STEP { String::new() } else { format!(" step {step}") };
    let counts = match total {
        0 => "no host matched".to_owned(),
        _ => format!("ran on {ran} of {total} hosts, succeeded on {succeeded}"),
    };
    let mut lines = vec![format!("{} {task}{step}: {counts}", fire.at)];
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
    use escapement_client::fixtures::read;
    use escapement_client::zone::Zone;
    use serde_json::json;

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
            verdicts: FireVerdicts::default(),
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
    fn a_timer_is_listed_with_its_key_and_an_unexpected_one_is_a_failure() {
        for status in ["skipped", "unexpected"] {
            let fire = json!({ "tenant": "acme", "at": "noon", "task_id": "t", "status": status, "timer_key": "order-7" });
            let (text, succeeded) =
                show(FireReconciliation { items: vec![read(fire)], ..reconciliation(0) }, Output::Table);
            assert!(text.contains("  TIMER\n") && text.contains("  order-7\n"), "{text}");
            assert_eq!(succeeded, status == "skipped");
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
OCCURRENCE                TASK  VERDICT  STATUS   REASON  LATE MS  EXECUTION  LOG INDEX
2026-03-01T02:00:00.000Z  t     -        on_time                3  e                  7

1 on_time, 0 late, 0 delayed_by_overlap, 0 skipped, 0 missed, 0 pending, 0 unexpected; as of 2026-03-01T03:00:00.000Z
";
        assert_eq!(show(reconciliation(0), Output::Table), (expected.to_owned(), true));
        let (json, succeeded) = show(reconciliation(1), Output::Json);
        assert!(!succeeded && json.contains("\"missed\":1"), "{json}");
        let nothing = FireReconciliation { items: Vec::new(), ..reconciliation(0) };
        assert!(show(nothing, Output::Table).0.starts_with("1 on_time, "));
    }
}
