//! Reads the bodies of manual and bulk starts.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::limits::{
    LABEL_BYTES_MAX, LABELS_MAX, MATRIX_ITEMS_MAX, PRIORITY_MAX, STARTS_PER_COMMAND_MAX,
};
use escapement_base::timestamp::Span;
use escapement_domain::hosts::HostSelector;
use escapement_domain::monitoring::ledger::Day;
use escapement_domain::starts::counting::{RunKind, RunRole};
use escapement_domain::starts::{DELAY_MAX, KEY_BYTES_MAX, NewJob, REASON_BYTES_MAX};
use escapement_domain::tasks::parameters::Parameter;
use escapement_domain::tasks::sealed::Sealed;
use escapement_formats::json::{Field, Fields, Node, Shape, ValidationError, ValidationErrors, read};
use serde_json::Value;
use utoipa::ToSchema;

use super::parameters::values_of_start;

const HEADERS_MAX: usize = 32;
const HEADER_NAME_BYTES_MAX: usize = 128;
/// All headers of a job, as JSON.
const HEADERS_BYTES_MAX: usize = 4_096;

/// The body of a manual start.
#[derive(Debug, ToSchema)]
pub struct RunRequest {
    /// Values for the task's parameters, by name. Omitted ones get their defaults.
    #[schema(value_type = Option<Object>, example = json!({ "database": "crm" }))]
    pub parameters: Option<Value>,
    /// Up to 256 bytes. While a job of the task waits with this key, a start with the same values returns that job. While
    /// one runs, the next waits for it.
    pub key: Option<String>,
    /// How long the job waits before it is queued, such as `30s`. At most `366d`.
    pub delay: Option<String>,
    /// From 0 (lowest) to 9. Default: that of the task. A higher one needs the right to operate the task.
    #[schema(minimum = 0, maximum = 9)]
    pub priority: Option<u8>,
    /// Narrows the task's `hosts` to those with one of these names, if any, and with all of these labels. A name that is
    /// not among the task's hosts is an error.
    #[schema(min_items = 1, example = json!(["zone=eu"]))]
    pub on: Option<Vec<String>>,
    /// Up to 32 strings by name, with 4,096 bytes of JSON in all. Only leases of the job, its steps and its calls return them.
    pub headers: Option<BTreeMap<String, String>>,
    /// Why the job runs despite enforced calendars. Only for administrators. A bulk start has it beside `runs` instead.
    pub override_calendar: Option<String>,
    /// The business date for which it works: today's or an earlier one. Not with `key`, and not in a bulk start.
    #[schema(example = "2027-01-29")]
    pub date: Option<String>,
    /// With `date`: whether it runs although the date's occurrence is done, resolved or under way. Default: false.
    pub again: Option<bool>,
    /// With `date`, and required if its occurrence is still to come: `true` runs in its place, and `false` is an extra run beside it.
    pub replace: Option<bool>,
    /// Whether the run counts as regular, although it overrides a value or narrows its hosts. It needs the right to operate the task.
    /// Not in a bulk start. Default: false.
    pub regular: Option<bool>,
}

/// The body of a bulk start.
#[derive(Debug, ToSchema)]
pub struct BulkRunRequest {
    /// 1 to 1,000 starts.
    pub runs: Vec<RunRequest>,
    /// Why the jobs run despite enforced calendars. Only for administrators.
    pub override_calendar: Option<String>,
}

/// A validated manual or bulk start.
#[derive(Debug)]
pub struct ManualStart {
    /// At least one job.
    pub jobs: Vec<NewJob>,
    /// Why they run despite enforced calendars.
    pub override_reason: Option<Arc<str>>,
    /// The `on` of each job, which the service resolves to its `hosts`.
    pub selectors: Vec<Option<HostSelector>>,
    /// The business date of a single job, which the service resolves to its scheduled time.
    pub date: Option<Day>,
    /// Whether a start with `date` takes the place of a coming occurrence, if its request says.
    pub replaces: Option<bool>,
}

impl ManualStart {
    /// Validates the body of a manual start.
    ///
    /// # Errors
    /// All validation errors, at least one.
    pub fn single(
        parameters: &BTreeMap<String, Parameter>,
        body: Option<Node<'_>>,
    ) -> Result<Self, Vec<ValidationError>> {
        let Some(body) = body.filter(|body| body.shape() != Shape::Null) else {
            return Ok(Self {
                jobs: vec![NewJob::new(sealed_values(parameters, None)?)],
                override_reason: None,
                selectors: vec![None],
                date: None,
                replaces: None,
            });
        };
        read::document(body, |body, errors| {
            let mut fields = body.object(errors)?;
            let override_reason = override_reason(&mut fields, errors);
            let date = fields.read("date", errors, date);
            let is_again = fields.read("again", errors, Field::boolean).unwrap_or(false);
            let replaces = fields.read("replace", errors, Field::boolean);
            let is_regular = fields.read("regular", errors, Field::boolean).unwrap_or(false);
            let (mut job, selector) = read_job(parameters, Some(fields), "", errors);

            job.role.is_again = is_again;
            job.role.kind = match (is_regular, replaces) {
                (true, _) => RunKind::Declared,
                (false, Some(false)) => RunKind::Extra,
                (false, _) => RunKind::Regular,
            };
            if is_regular && replaces == Some(false) {
                errors
                    .add("/regular", "a run beside the date's occurrence is extra, so it cannot be regular");
            }
            for (pointer, is_given) in [("/again", is_again), ("/replace", replaces.is_some())] {
                if is_given && !body.has("date") {
                    errors.add(pointer, "is only allowed with `date`");
                }
            }
            if date.is_some() && job.key.is_some() {
                errors.add(
                    "/date",
                    "a start with `key` may join a job of another date, so it cannot have `date`",
                );
            }
            Some(Self { jobs: vec![job], override_reason, selectors: vec![selector], date, replaces })
        })
    }

    /// Validates the body of a bulk start.
    ///
    /// # Errors
    /// All validation errors, at least one.
    pub fn bulk(
        parameters: &BTreeMap<String, Parameter>,
        body: Node<'_>,
    ) -> Result<Self, Vec<ValidationError>> {
        read::document(body, |body, errors| {
            let mut fields = body.object(errors)?;
            let list = fields.required("runs", errors);
            let override_reason = override_reason(&mut fields, errors);
            fields.finish("a bulk start", errors);

            let runs = list?.elements_up_to(STARTS_PER_COMMAND_MAX, "runs", errors)?;
            if runs.is_empty() {
                errors.add("/runs", "at least one start is required");
            }
            let jobs = runs.iter().filter_map(|run| {
                let fields = if run.node.shape() == Shape::Null { None } else { Some(run.object(errors)?) };
                Some(read_job(parameters, fields, &run.pointer, errors))
            });
            let (jobs, selectors) = jobs.unzip();
            Some(Self { jobs, override_reason, selectors, date: None, replaces: None })
        })
    }

    /// Whether it has more than values.
    #[must_use]
    pub fn has_options(&self) -> bool {
        self.override_reason.is_some()
            || self.is_narrowed()
            || self.date.is_some()
            || self.jobs.iter().any(|job| {
                job.role != RunRole::default()
                    || job.key.is_some()
                    || job.delay.is_some()
                    || job.priority.is_some()
                    || job.headers.is_some()
            })
    }

    /// Whether a job has `on`.
    #[must_use]
    pub(crate) fn is_narrowed(&self) -> bool {
        self.selectors.iter().any(Option::is_some)
    }
}

fn override_reason(fields: &mut Fields<'_>, errors: &mut ValidationErrors) -> Option<Arc<str>> {
    fields.read("override_calendar", errors, read::line(REASON_BYTES_MAX)).map(Arc::from)
}

fn date(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Day> {
    let date = Day::parse(&field.string(errors)?);
    if date.is_none() {
        errors.add(&field.pointer, "expected a date such as `2027-01-29`");
    }
    date
}

/// An empty object counts as omitted.
fn headers(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Sealed> {
    let entries = field.entries_up_to(HEADERS_MAX, "headers", errors)?;
    for (name, value) in &entries {
        if !(1..=HEADER_NAME_BYTES_MAX).contains(&name.len()) {
            errors.add(
                &field.pointer,
                format!("a header's name must have 1 to {HEADER_NAME_BYTES_MAX} bytes, got {}", name.len()),
            );
        }
        value.string(errors);
    }

    let text = field.node.compact();
    if text.len() > HEADERS_BYTES_MAX {
        errors.add(
            &field.pointer,
            format!("at most {HEADERS_BYTES_MAX} bytes of JSON are allowed, got {}", text.len()),
        );
    }
    (!entries.is_empty()).then(|| Sealed::in_clear(text.into_bytes()))
}

/// Reads the `on` of a start: names of hosts, and labels as `NAME=VALUE`.
pub fn host_terms(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<HostSelector> {
    let terms = field.elements_up_to(MATRIX_ITEMS_MAX, "names and labels", errors)?;
    if terms.is_empty() {
        // A generated list that turns out empty must not select every host.
        errors
            .add(&field.pointer, "at least one name or label is required; leave it out to run on all hosts");
    }

    let mut selector = HostSelector::default();
    for term in terms {
        let Some(text) = term.line(2 * LABEL_BYTES_MAX + 1, errors) else { continue };
        let Some((name, value)) = text.split_once('=') else {
            selector.names.insert(text.into());
            continue;
        };
        if selector.labels.insert(name.into(), value.into()).is_some() {
            errors.add(&term.pointer, format!("the label `{name}` is given twice, but a host has one value"));
        }
    }
    if selector.labels.len() > LABELS_MAX {
        errors.add(&field.pointer, format!("at most {LABELS_MAX} labels are allowed"));
    }
    Some(selector)
}

fn sealed_values(
    parameters: &BTreeMap<String, Parameter>,
    values: Option<Node<'_>>,
) -> Result<Option<Sealed>, Vec<ValidationError>> {
    Ok(values_of_start(parameters, values)?.map(|values| Sealed::in_clear(values.into_bytes())))
}

/// The result is valid only if no error was added.
fn read_job(
    parameters: &BTreeMap<String, Parameter>,
    fields: Option<Fields<'_>>,
    pointer: &str,
    errors: &mut ValidationErrors,
) -> (NewJob, Option<HostSelector>) {
    let earlier_errors = errors.len();
    let mut job = NewJob::default();
    let mut values = None;
    let mut selector = None;
    if let Some(mut fields) = fields {
        values = fields.take("parameters").map(|field| field.node);
        job.key = fields.read("key", errors, read::line(KEY_BYTES_MAX)).map(Arc::from);
        job.delay = fields.read("delay", errors, read::span(Span::ZERO..=DELAY_MAX));
        job.priority = fields.read("priority", errors, read::integer(0..=PRIORITY_MAX));
        job.headers = fields.read("headers", errors, headers);
        selector = fields.read("on", errors, host_terms);
        fields.finish(if pointer.is_empty() { "a manual start" } else { "a job of a bulk start" }, errors);
    }

    // A misplaced value would also be reported as missing.
    if errors.len() == earlier_errors {
        match sealed_values(parameters, values) {
            Ok(values) => job.parameters = values,
            Err(invalid) => {
                invalid.into_iter().for_each(|it| errors.add(format!("{pointer}{}", it.pointer), it.detail))
            }
        }
    }
    (job, selector)
}
