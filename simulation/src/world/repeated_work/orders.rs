//! The requests of the operators, and their calls of the service.

use std::rc::Rc;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::monitoring::ledger::Day;
use escapement_formats::json::{self, Node, read};
use escapement_service::monitoring::monitors::PingReport;
use escapement_service::monitoring::monitors::pings::Signal;
use escapement_service::runs::dates::RerunRequest;
use escapement_service::runs::executions::corrections::RetryCorrection;
use escapement_service::runs::workflows::publication_input::Publication;
use escapement_service::tasks::schedules::occurrence_input::{BackfillRange, RangeEnd};
use escapement_service::{Caller, Service, ServiceError};
use escapement_task_files::tasks::ValidatedTask;

use super::tasks::{EVENT, SHOP, Tasks};
use crate::world::batches::with_dates;
use crate::world::clients::caller;

/// A request. It ignores the options that its kind does not have.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Order {
    pub(crate) task: TaskId,
    pub(crate) kind: OrderKind,
    /// A value in place of the default.
    pub(crate) shop: Option<&'static str>,
    pub(crate) is_regular: bool,
    pub(crate) is_again: bool,
    /// The length of the log when it was sent.
    pub(crate) records_before: usize,
    /// Whether the service has found a reason not to submit it.
    pub(crate) is_refused: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OrderKind {
    Start { date: Option<Day>, replace: Option<bool> },
    BackfillDates(Day, Day),
    BackfillTimes(Timestamp, Timestamp),
    Retry(ExecutionId),
    Rerun { date: Day, is_downstream: bool },
    Resolve(Timestamp),
    ChangeDayStart(u32),
    Ping { has_failed: bool },
    SetTimer,
    Publish,
}

fn parse(text: &str) -> Result<Node<'_>, ServiceError> {
    json::parse(text.as_bytes()).map_err(|_| ServiceError::Unknown)
}

impl Order {
    /// Calls the service, as the HTTP handlers do.
    pub(super) async fn serve(
        self,
        service: Service,
        number: usize,
        tasks: Rc<Tasks>,
    ) -> Result<(), ServiceError> {
        let mut caller = Caller { correlation_id: number.to_string().into(), ..caller(None) };
        caller.principal.subject = format!("operator-{number}");
        let task = self.task;
        match self.kind {
            OrderKind::Start { date, replace } => {
                let mut fields = vec![format!(r#""regular":{}"#, self.is_regular)];
                fields.extend(date.map(|date| format!(r#""date":"{date}","again":{}"#, self.is_again)));
                fields.extend(replace.map(|replace| format!(r#""replace":{replace}"#)));
                let body = self.body(fields);
                service.task_service().start_job(&caller, task, Some(parse(&body)?)).await.map(drop)
            }
            OrderKind::BackfillDates(from, to) => {
                self.backfill(&service, &caller, RangeEnd::Date(from), RangeEnd::Date(to)).await
            }
            OrderKind::BackfillTimes(from, to) => {
                self.backfill(&service, &caller, RangeEnd::Instant(from), RangeEnd::Instant(to)).await
            }
            OrderKind::Retry(execution) => {
                let body = self.body(vec![format!(r#""again":{}"#, self.is_again)]);
                let correction = read::document(parse(&body)?, RetryCorrection::read)
                    .map_err(|faults| ServiceError::Invalid { faults })?;
                let service = service.correcting(correction).await?;
                service.execution_service().retry_execution(&caller, execution, false).await.map(drop)
            }
            OrderKind::Rerun { date, is_downstream } => {
                let mut rerun = RerunRequest { task, date, is_downstream, confirmed: None };
                let listed = service.date_service().rerun(&caller, &rerun).await?;
                rerun.confirmed = Some(listed.iter().map(|it| it.entry.task).collect());
                service.date_service().rerun(&caller, &rerun).await.map(drop)
            }
            OrderKind::Resolve(at) => {
                service.ledger_service().resolve(&caller, task, at, "not needed").await.map(drop)
            }
            OrderKind::ChangeDayStart(second) => {
                let definition = with_dates(tasks.returns_definition.clone(), second, false);
                let changed = ValidatedTask { definition, state: None };
                service.task_service().update_task(&caller, task, None, changed).await.map(drop)
            }
            OrderKind::Ping { has_failed } => {
                let signal = if has_failed { Signal::Failed { code: Some(1) } } else { Signal::Succeeded };
                let report = PingReport { signal: Some(signal), run_id: None, output: "" };
                service.monitor_service().record_ping(&caller, task, report).await
            }
            OrderKind::SetTimer => {
                let body = self.body(vec![r#""in":"1s""#.into()]);
                let key = number.to_string();
                service.timer_service().set_timer(&caller, task, &key, parse(&body)?).await.map(drop)
            }
            OrderKind::Publish => {
                let event = Publication { name: EVENT.into(), payload: "{}".into() };
                service.workflow_service().publish(&caller, event).await.map(drop)
            }
        }
    }

    fn values(self) -> Option<String> {
        self.shop.map(|shop| format!(r#"{{"{SHOP}":"{shop}"}}"#))
    }

    /// An object with these fields and its values.
    fn body(self, mut fields: Vec<String>) -> String {
        fields.extend(self.values().map(|values| format!(r#""parameters":{values}"#)));
        format!("{{{}}}", fields.join(","))
    }

    async fn backfill(
        self,
        service: &Service,
        caller: &Caller,
        from: RangeEnd,
        to: RangeEnd,
    ) -> Result<(), ServiceError> {
        let range =
            BackfillRange { from, to, again: self.is_again, regular: self.is_regular, concurrency: 1 };
        let values = self.values();
        let values = values.as_deref().map(parse).transpose()?;
        service.schedule_service().backfill(caller, self.task, range, values).await.map(drop)
    }
}
