//! The names and verdicts that `audit fires` prints beside its statuses. They come from the ledger.

use std::collections::BTreeMap;

use escapement_audit::Archive;
use escapement_audit::fires::Range;
use escapement_base::identifier::TaskId;
use escapement_client::client::Client;
use escapement_client::failure::Failure;
use escapement_client::ledger::parse_line;
use escapement_client::screen::note;
use escapement_domain::monitoring::ledger::Verdict;
use escapement_responses::ledger::Selection;
use escapement_responses::schedules::fires::AuditedFire;
use escapement_service::tasks::ledger::{DAYS_MAX, LedgerQuery};

use crate::tasks::ledger::dates_around;
use crate::tasks::ledger::fetching::{each_line, fetch_lines};
use crate::tasks::ledger::offline::Recomputed;

#[derive(Debug, Default)]
pub(crate) struct FireVerdicts {
    /// By the task's id.
    names: BTreeMap<String, String>,
    /// By the task's id, and then by the scheduled time.
    verdicts: BTreeMap<String, BTreeMap<String, String>>,
}

fn query(range: Range, task: Option<TaskId>) -> LedgerQuery {
    LedgerQuery { days: dates_around(range.from, range.to), task: task.map(|id| id.to_string()), label: None }
}

impl FireVerdicts {
    /// Asks a node. The reconciliation holds without verdicts, so a failure is only noted.
    pub(crate) async fn fetch(client: &Client, range: Range, task: Option<TaskId>) -> Self {
        let mut found = Self::default();
        let fetched =
            fetch_lines(client, &query(range, task), &Verdict::ALL, &mut |line| found.add(line)).await;
        match fetched {
            Ok(()) => {}
            // The ledger of the token's tenant lacks the tasks of others.
            Err(Failure::Refused(problem)) if problem.status == 404 => {}
            Err(failure) => {
                note(&format!("verdicts are not shown: {failure}"));
                return Self::default();
            }
        }
        found
    }

    /// Computes the ledgers of some tenants of an archive.
    pub(crate) fn archived<'a>(
        archive: &Archive,
        tenants: impl Iterator<Item = &'a str>,
        range: Range,
    ) -> Result<Self, Failure> {
        let mut found = Self::default();
        let query = query(range, None);
        for tenant in tenants {
            if query.days.end().0 - query.days.start().0 >= DAYS_MAX {
                note(&format!("verdicts are not shown: the ledger is read for up to {DAYS_MAX} days"));
                break;
            }
            match Recomputed::of_archive(archive, archive.number(tenant)?).and_then(|it| it.view(&query)) {
                Ok(view) => {
                    let selection = Selection::new(query.days.clone(), view, Box::new(|_| None));
                    each_line(selection.lines(&Verdict::ALL), &mut |line| found.add(line))?;
                }
                Err(failure) => note(&format!("verdicts are not shown: {failure}")),
            }
        }
        Ok(found)
    }

    fn add(&mut self, line: &[u8]) -> Result<(), Failure> {
        let line = parse_line(line)?;
        if let Some(task) = line.task {
            self.names.insert(task.task_id, task.task_name);
        }
        if let Some(item) = line.item {
            self.verdicts.entry(item.task_id).or_default().insert(item.scheduled_at, item.verdict);
        }
        Ok(())
    }

    /// The name of a fire's task, or its id if the ledger does not have it.
    pub(crate) fn name<'a>(&'a self, fire: &'a AuditedFire) -> &'a str {
        self.names.get(&fire.task_id).unwrap_or(&fire.task_id)
    }

    /// The verdict of a fire, unless it is a timer or only counted.
    pub(crate) fn verdict(&self, fire: &AuditedFire) -> Option<&String> {
        self.verdicts.get(&fire.task_id)?.get(&fire.at).filter(|_| fire.timer_key.is_none())
    }
}
