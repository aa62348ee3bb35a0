//! The pages of approvals: those that wait, and one with everything that a decision on it covers.

use actix_web::http::StatusCode;
use actix_web::web::Form;
use askama::Template;
use escapement_api::problem::Problem;
use escapement_base::json::Json;
use escapement_domain::executions::test_history::RESULTS_PATH;
use escapement_domain::messages::response::Rejection;
use escapement_domain::tasks::parameter_kinds::concealed;
use escapement_domain::workflows::WorkflowRejection;
use escapement_formats::json::{self, ValidationError};
use escapement_responses::holds::TaskHold;
use escapement_service::context::error::{ApprovalError, RecordedDecision};
use escapement_service::runs::workflows::approval_input::decision;
use escapement_service::runs::workflows::approvals::{ApprovalReview, ReviewedArtifact};
use escapement_service::{Caller, Consistency, ServiceError};
use serde_json::value::RawValue;

use super::execution::narrowed_hosts;
use super::execution_list::value_excerpts;
use super::run_form::{Entries, ParameterInput, entered_values, entry};
use crate::context::formatting::{DisplayTime, counted};
use crate::context::frame::{Frame, Page, PageError, Visitor, see_other};
use crate::context::notice::Notice;
use crate::context::paging::{ROWS_MAX, excerpt, first_row, shrunk};

#[derive(Template)]
#[template(path = "approvals.html")]
struct ApprovalsPage {
    frame: Frame,
    headline: String,
    rows: Vec<ApprovalRow>,
    /// The position of the first row among all approvals.
    start: usize,
    next: Option<String>,
}

impl ApprovalsPage {
    /// Moves half of the rows to the next page.
    fn shrink(&mut self) -> bool {
        let kept = self.rows.len().div_ceil(2);
        if kept == self.rows.len() {
            return false;
        }
        self.rows.truncate(kept);
        self.next = Some(format!("/approvals?start={}", self.start + kept));
        true
    }
}

struct ApprovalRow {
    id: String,
    task_name: String,
    /// The task's name with the run's number and title.
    run_name: String,
    /// The beginnings of the run's first values.
    values: Vec<(String, String)>,
    step: String,
    /// The beginning of the step's description.
    description: String,
    requesters: String,
    approvers: String,
    may_approve: bool,
    since: DisplayTime,
    expires: Option<DisplayTime>,
}

#[derive(Template)]
#[template(path = "approval.html")]
struct ApprovalPage {
    frame: Frame,
    row: ApprovalRow,
    task: String,
    task_version: u32,
    run: String,
    description: String,
    narrowed_to: Option<String>,
    later_steps: String,
    /// What the run would wait for, and what it may undo.
    notes: Vec<String>,
    parameters: Vec<(String, String)>,
    artifacts: Vec<ReviewedArtifact>,
    artifact_count: usize,
    has_hidden_artifacts: bool,
    /// The counts of the test cases before it; empty if it covers no results.
    tests: String,
    /// The path of the next artifacts.
    next: Option<String>,
    /// The controls for the values that it asks for.
    inputs: Vec<ParameterInput>,
    comment: String,
    comment_error: String,
    /// The errors that belong to no input.
    errors: Vec<String>,
    digest: String,
    /// Why the user may not approve; empty if they may.
    refusal: String,
    may_reject: bool,
}

impl ApprovalRow {
    fn of(review: &ApprovalReview, visitor: &Visitor) -> Self {
        let approval = &review.approval;
        let number = review.run_number.map(|number| format!(" #{number}")).unwrap_or_default();
        let title = approval.title.as_ref().map(|title| format!(" · {title}")).unwrap_or_default();
        let now = visitor.call.service.now();
        let role = approval.rules.role.as_ref();
        let who =
            role.map_or_else(|| "anyone who may operate the task".into(), |role| format!("the role {role}"));
        let except = if approval.rules.not_requester { ", except requesters" } else { "" };
        let requesters = approval.requesters.join(", ");
        Self {
            id: approval.id.to_string(),
            task_name: approval.task_name.clone(),
            run_name: format!("{}{number}{title}", approval.task_name),
            values: value_excerpts(&approval.parameters),
            step: approval.step.to_string(),
            description: excerpt(approval.description.clone()),
            requesters: if requesters.is_empty() { "the scheduler".into() } else { requesters },
            approvers: format!("{who}{except}"),
            may_approve: approval.may_decide(&visitor.caller, true).is_ok(),
            since: visitor.zone.relative(now, approval.requested_at),
            expires: approval.expires_at.map(|at| visitor.zone.relative(now, at)),
        }
    }
}

fn headline(waiting: usize) -> String {
    counted(waiting, "approval is waiting", "approvals are waiting")
}

/// A sentence for the overview; empty if no approval waits. Reads locally, so the page must already have made a
/// linearizable read.
pub(crate) async fn summary(visitor: &Visitor) -> Result<String, PageError> {
    let caller = Caller { consistency: Consistency::Local, ..visitor.caller.clone() };
    let waiting = visitor.call.service.workflow_service().waiting_approvals(&caller).await?.len();
    Ok(if waiting == 0 { String::new() } else { headline(waiting) })
}

pub(crate) async fn list(visitor: Visitor) -> Page {
    let start = first_row(&mut visitor.call.parameters()?);
    let workflows = visitor.call.service.workflow_service();
    let waiting = workflows.waiting_approvals(&visitor.caller).await?;
    let count = waiting.len();
    let shown = workflows.review_approvals(waiting.into_iter().skip(start).take(ROWS_MAX).collect()).await?;
    let page = ApprovalsPage {
        frame: Frame::new("Approvals", "Approvals", &visitor),
        headline: if count == 0 { "No approval is waiting".into() } else { headline(count) },
        rows: shown.iter().map(|review| ApprovalRow::of(review, &visitor)).collect(),
        start,
        next: (count > start + ROWS_MAX).then(|| format!("/approvals?start={}", start + ROWS_MAX)),
    };
    Ok(visitor.show(&shrunk(page, ApprovalsPage::shrink)))
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    review_page(visitor, &Entries::new(), Vec::new()).await
}

async fn review_page(visitor: Visitor, entered: &Entries, mut errors: Vec<ValidationError>) -> Page {
    let start = first_row(&mut visitor.call.parameters()?);
    let id = visitor.call.execution()?;
    let review = visitor.call.service.workflow_service().review_approval(&visitor.caller, id).await;
    let review = match review {
        // The link in a notification outlives the approval.
        Err(ServiceError::Rejected(Rejection::Workflow(WorkflowRejection::NoApproval, _))) => {
            if !entered.is_empty() {
                return not_recorded(&visitor).await;
            }
            return Ok(see_other(&run_page(&visitor).await?.0));
        }
        review => review?,
    };
    let has_hidden_artifacts = review.has_hidden_artifacts();
    let row = ApprovalRow::of(&review, &visitor);
    let ApprovalReview { approval, artifacts, subject, .. } = review;
    let run = visitor.call.service.execution_service().execution(&visitor.caller, approval.run).await?;

    let mut tests = String::new();
    if artifacts.iter().any(|artifact| *artifact.covered.path == *RESULTS_PATH) {
        let results = visitor.call.service.test_result_service().execution_tests(&visitor.caller, id).await?;
        tests = results.counts().to_string()
            + if results.problems.is_empty() { "" } else { "; may be incomplete" };
    }

    let workflows = visitor.call.service.workflow_service();
    let hold = visitor.call.service.task_service().hold_after_approval(run.id).map(TaskHold::from);
    let mut notes = Vec::from_iter(hold.map(|hold| visitor.zone.localize(&hold.approval_note())));
    if let Some(view) = workflows.workflow_run(&visitor.caller, run.id).await? {
        notes.extend(workflows.later_run_of(&view).await.map(|later| later.sentence()));
    }

    let artifact_count = artifacts.len();
    let values = concealed(&approval.parameters);
    let parameters: std::collections::BTreeMap<String, &RawValue> =
        serde_json::from_str(&values).unwrap_or_default();
    let refusal = approval.may_decide(&visitor.caller, true).err();

    let status = if errors.is_empty() { StatusCode::OK } else { StatusCode::UNPROCESSABLE_ENTITY };
    let asked = approval.rules.parameters.iter();
    let inputs =
        asked.map(|(name, parameter)| ParameterInput::new(name, parameter, entered, &mut errors)).collect();
    let comment_error =
        errors.iter().position(|error| error.pointer == "/comment").map(|at| errors.remove(at).detail);
    Ok(visitor.render_with_status(
        status,
        &ApprovalPage {
            frame: Frame::new("Approvals", format!("Approve {}", row.run_name), &visitor),
            row,
            description: approval.description.clone(),
            task: approval.task.to_string(),
            task_version: approval.task_version,
            run: approval.run.to_string(),
            narrowed_to: narrowed_hosts(&run),
            later_steps: approval.later_steps().collect::<Vec<_>>().join(", "),
            notes,
            parameters: parameters.into_iter().map(|(name, value)| (name, value.get().to_owned())).collect(),
            artifacts: artifacts.into_iter().skip(start).take(ROWS_MAX).collect(),
            artifact_count,
            has_hidden_artifacts,
            tests,
            next: (artifact_count > start + ROWS_MAX)
                .then(|| format!("/approvals/{id}?start={}", start + ROWS_MAX)),
            inputs,
            comment: entry(entered, "comment").to_owned(),
            comment_error: comment_error.unwrap_or_default(),
            errors: errors.into_iter().map(|error| error.detail).collect(),
            digest: subject.digest().to_string(),
            refusal: refusal.map(|error| error.to_string()).unwrap_or_default(),
            may_reject: approval.may_decide(&visitor.caller, false).is_ok(),
        },
    ))
}

pub(crate) async fn approve(visitor: Visitor, form: Form<Entries>) -> Page {
    decide(visitor, form.into_inner(), true).await
}

pub(crate) async fn reject(visitor: Visitor, form: Form<Entries>) -> Page {
    decide(visitor, form.into_inner(), false).await
}

/// The form carries the digest of what its page showed.
async fn decide(visitor: Visitor, entered: Entries, is_granted: bool) -> Page {
    let id = visitor.call.execution()?;
    let workflows = visitor.call.service.workflow_service();
    let comment = Some(entry(&entered, "comment")).filter(|comment| !comment.is_empty());
    let mut body =
        std::collections::BTreeMap::from([("digest".into(), Json::Text(entry(&entered, "digest").into()))]);
    body.extend(comment.map(|comment| ("comment".into(), Json::Text(comment.into()))));
    if is_granted {
        let declared = workflows.approval_parameters(&visitor.caller, id).await?;
        // Finding a value's type can match its patterns.
        let form = entered.clone();
        let values =
            visitor.call.service.compute(&visitor.caller, move || entered_values(&declared, &form)).await;
        body.insert("parameters".into(), Json::Object(values));
    }

    let body = Json::Object(body).to_string();
    let errors = match decision(Some(json::parse(body.as_bytes()).map_err(Problem::from)?)) {
        Ok(input) => match workflows.decide_approval(&visitor.caller, id, is_granted, input).await {
            Ok(recorded) if !recorded.is_repeated => return Ok(see_other(&run_page(&visitor).await?.0)),
            // A repeated submission of one form gets its first response, so this comes from another page.
            Ok(_)
            | Err(
                ServiceError::Approval(ApprovalError::Decided(_))
                | ServiceError::Rejected(Rejection::Workflow(WorkflowRejection::NoApproval, _)),
            ) => return not_recorded(&visitor).await,
            Err(ServiceError::Invalid { faults }) => faults,
            Err(error) => return Err(error.into()),
        },
        Err(errors) => errors,
    };
    if errors.iter().any(|error| error.pointer == "/digest") {
        return Err(Problem::invalid(errors).into());
    }
    review_page(visitor, &entered, errors).await
}

/// The path of the approval's run, and the decision that the approval has.
async fn run_page(visitor: &Visitor) -> Result<(String, Option<RecordedDecision>), PageError> {
    let executions = visitor.call.service.execution_service();
    let row = executions.execution(&visitor.caller, visitor.call.execution()?).await?;
    let path = format!("/executions/{}", if row.id.is_step() { row.run() } else { row.id });
    Ok((path, RecordedDecision::of(&row)))
}

/// Responds to a decision that came too late. The notice is on the run's page, because the approval no longer has one.
async fn not_recorded(visitor: &Visitor) -> Page {
    let (path, recorded) = run_page(visitor).await?;
    let reason = match recorded {
        Some(RecordedDecision { decision, approver, decided_at, parameters, .. }) => {
            let values = parameters.map(|it| format!(", with {}", excerpt(it.get().to_owned())));
            let at = visitor.zone.localize(&decided_at);
            format!("This step was already {decision} by {approver} at {at}{}.", values.unwrap_or_default())
        }
        None => "This step no longer waits for a decision.".to_owned(),
    };
    Ok(Notice::new("Your decision was not recorded", vec![reason]).show_on(&path, visitor.call.request()))
}
