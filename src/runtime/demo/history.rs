//! The week before a demo starts: its scheduled tasks run on the real state machine, in virtual time.
//!
//! Invariant: no attempt runs at the end, so the node starts as it would after an orderly stop.

use std::collections::{BTreeMap, BTreeSet};

use escapement_actors::dispatcher::order_of;
use escapement_actors::ports::{Clock as _, Entropy as _};
use escapement_actors::wheel::VirtualLeader;
use escapement_base::codec::{self, Since};
use escapement_base::identifier::{CommandId, ExecutionId, Incarnation, NodeId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_cli::tasks::demo::definitions;
use escapement_domain::messages::command::{
    AttemptResult, Client, NewTask, Origin, Programs, Report, Request, WorkerCapabilities,
};
use escapement_domain::messages::event::Event;
use escapement_domain::placement::ConcurrencyLimit;
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::scheduling_rules::SchedulingRules;
use escapement_domain::tasks::sealed::Sealed;
use escapement_formats::json;
use escapement_node::clock::{SystemClock, SystemEntropy};
use escapement_service::tasks::schedules::calendar_input::calendar;
use escapement_task_files::import::read_task;
use escapement_task_files::tasks::TaskNames;
use serde_json::Value;

use super::attempts::Scripts;

/// A little less than a week, so that no interval fires just as the demo starts its tasks manually.
const LENGTH: Span = Span::minutes(7 * 24 * 60 - 3);
/// The author of every change in the history.
const SUBJECT: &str = "demo";
const WORKER: (NodeId, Incarnation) = (NodeId(1), Incarnation(1));
/// The changes that made tasks fail, oldest first: how long ago, the task, the changed field and its earlier value.
const CHANGES: [(Span, &str, &str, &str); 4] = [
    (Span::hours(100), "checkout-tests", "/steps/test/action/env/FORM_TIMEOUT", "2000"),
    (Span::hours(52), "sync-exchange-rates", "/action/env/PLAN", "paid"),
    (Span::hours(27), "send-invoices", "/action/env/MAIL_USER", "invoices"),
    (Span::minutes(200), "import-orders", "/action/env/ORDERS", "new"),
];

struct History {
    leader: VirtualLeader,
    scripts: Scripts,
    end: Timestamp,
    names: TaskNames,
    /// The attempts that are running, by their end.
    running: BTreeMap<(Timestamp, ExecutionId), AttemptResult>,
    reports: u64,
    noted_waits: BTreeSet<ExecutionId>,
}

/// Returns a leader whose journal has the history.
pub(super) async fn make(scripts: Scripts) -> Result<VirtualLeader, String> {
    let (definitions, end) = (definitions().map_err(|error| error.to_string())?, SystemClock.now());
    let mut leader = VirtualLeader::new(end.minus(LENGTH));
    leader.journal = Some(Vec::new());
    let (names, running, noted_waits) = Default::default();
    let mut history = History { leader, scripts, end, names, running, reports: 0, noted_waits };
    history.set_up(&definitions)?;
    for (ago, name, ..) in CHANGES {
        history.run_until(end.minus(ago)).await?;
        let task = items(&definitions["tasks"]).find(|task| task["name"] == name);
        history.put_task(task.unwrap_or(&Value::Null))?;
    }
    // An attempt that would last longer ends at `end`. Its successor is left to the real node.
    history.run_until(end.minus(Span(1))).await?;
    let (node, incarnation) = WORKER;
    history.propose(Request::DrainWorker { node, incarnation })?;
    history.run_until(end).await?;
    history.propose(Request::LoseWorker { node, incarnation })?;
    Ok(history.leader)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

impl History {
    fn set_up(&mut self, definitions: &Value) -> Result<(), String> {
        let (node, incarnation) = WORKER;
        let offers =
            WorkerCapabilities { http: true, builtin: true, programs: Programs::Any, images: Vec::new() };
        self.propose(Request::AdoptFormat { version: codec::VERSION, since: Since })?;
        self.propose(Request::JoinWorker { node, incarnation, slots: 16, offers })?;
        for item in items(&definitions["calendars"]) {
            let body = item.to_string();
            let node = json::parse(body.as_bytes()).map_err(|error| error.to_string())?;
            let calendar = calendar(node).map_err(|errors| format!("{errors:?}"))?;
            self.submit(Request::PutCalendar { name: text(&item["name"]).into(), calendar })?;
        }
        for pool in items(&definitions["pools"]) {
            let capacity = pool["capacity"].as_u64().and_then(|it| it.try_into().ok()).unwrap_or(1);
            self.submit(Request::PutGate {
                gate: ConcurrencyLimit::Pool(text(&pool["name"]).into()),
                capacity,
            })?;
        }
        let runs_unattended = |task: &&Value| {
            matches!(text(&task["trigger"]["type"]), "cron" | "interval" | "after")
                && task["state"] != "paused"
                && task["action"]["type"] != "queue"
        };
        for mut task in items(&definitions["tasks"]).filter(runs_unattended).cloned() {
            if let Some((.., field, earlier)) = CHANGES.iter().find(|change| task["name"] == change.1) {
                *task.pointer_mut(field).ok_or_else(|| format!("there is no field {field}"))? =
                    (*earlier).into();
            }
            self.put_task(&task)?;
        }
        Ok(())
    }

    fn put_task(&mut self, document: &Value) -> Result<(), String> {
        let now = self.leader.now();
        let definition = read_task(document, &self.names, now)?.definition;
        let new_id = || vec![TaskId::from_parts(now.0.unsigned_abs(), SystemEntropy.bits())];
        let task = self.names.entry(definition.name.unscoped().to_owned()).or_insert_with(new_id)[0];
        let created_at = self.end.minus(LENGTH);
        let timetable = Timetable::compile(&definition, task, created_at, Vec::new());
        let next = timetable.map_err(|error| error.to_string())?.next_after(now);
        let (rules, definition) =
            (Box::new(SchedulingRules::of(&definition)), Sealed::definition(&definition));
        self.submit(if now == created_at {
            Request::CreateTasks(vec![NewTask { task, rules, definition, created_at, next, paused: false }])
        } else {
            Request::UpdateTask { task, expected_version: None, rules, definition, next, covers: Vec::new() }
        })
    }

    fn submit(&mut self, request: Request) -> Result<(), String> {
        let now = self.leader.now();
        let client = Client {
            command: CommandId::from_parts(now.0.unsigned_abs(), SystemEntropy.bits()),
            issued_at: now,
            idempotency: None,
            tenant: "acme".into(),
            subject: SUBJECT.into(),
            correlation_id: SUBJECT.into(),
        };
        self.leader.apply(Origin::Client(client), request).map(drop).map_err(|error| error.to_string())
    }

    fn propose(&mut self, request: Request) -> Result<(), String> {
        self.leader.apply(Origin::Scheduler, request).map(drop).map_err(|error| error.to_string())
    }

    async fn run_until(&mut self, until: Timestamp) -> Result<(), String> {
        while self.leader.now() < until {
            let first_end = self.running.first_key_value().map(|((at, _), _)| *at);
            let now = [self.leader.next(), first_end].into_iter().flatten().fold(until, Timestamp::min);
            self.leader.advance(now);
            let results: Vec<_> =
                self.running.extract_if(.., |(at, _), _| *at <= now).map(|it| it.1).collect();
            if !results.is_empty() {
                self.reports += 1;
                let (node, incarnation) = WORKER;
                self.propose(Request::Report(Report { node, incarnation, sequence: self.reports, results }))?;
            }
            self.start_attempts().await?;
            let waits = self.leader.state().wait_notes(now).map(|(_, note)| note.first);
            let new_waits: Vec<_> = waits.filter(|first| self.noted_waits.insert(*first)).collect();
            if !new_waits.is_empty() {
                self.propose(Request::NoteWaits(new_waits, Since))?;
            }
        }
        Ok(())
    }

    async fn start_attempts(&mut self) -> Result<(), String> {
        for record in std::mem::take(&mut self.leader.records) {
            let Event::TaskStarted { execution, .. } = record.event else { continue };
            let replica = self.leader.state();
            let Some(open) = replica.execution(execution) else { continue };
            // The run of a workflow starts too, but on no worker.
            let Some(grant) = open.grant().filter(|grant| grant.of_node() == Some(WORKER)) else { continue };
            let order = order_of(replica, open, grant.token).map_err(|failure| format!("{failure:?}"))?;
            let result = self.scripts.attempt(order, open.tenant, self.leader.now()..self.end).await?;
            self.running.insert((result.finished_at, execution), result);
        }
        Ok(())
    }
}
