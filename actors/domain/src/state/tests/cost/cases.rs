//! Generates tasks that combine features, each at its limit.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::codec::{self, Since};
use escapement_base::identifier::TaskId;
use escapement_base::limits::*;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_cost::Generator;
use escapement_expression::{EXPRESSION_PATHS_MAX, Expression};
use escapement_schedule::trigger::{AfterCondition, Trigger};
use serde::{Deserialize, Serialize};

use crate::hosts::{BatchSize, HostSelector, Hosts, IfOffline, Labels, RunOn};
use crate::monitoring::deadline::Deadline;
use crate::tasks::action::{Action, Completion, HttpAction, Operation, ProcessAction};
use crate::tasks::claims::PerKey;
use crate::tasks::definition::{
    Author, CircuitBreaker, Definition, Delivery, Misfire, MisfirePolicy, Overlap, Retry, WorkKind,
};
use crate::tasks::parameters::Parameter;
use crate::tasks::retry_on::{Numbers, RetryOn};
use crate::tasks::script::{InterpreterSource, Script};
use crate::tasks::sealed::Sealed;
use crate::tasks::trigger_options::TriggerOptions;
use crate::workflows::{
    Approval, AwaitedEvent, Axis, Call, CallAuthor, HostOrder, Poll, Step, StepWork, Wait, When, Workspace,
    WorkspaceUse,
};

/// The task that others call or follow.
pub(super) const OTHER: TaskId = TaskId(1_000);
/// Leaves room for the other parameters.
const VALUE_BYTES: usize = PARAMETER_VALUES_BYTES_MAX - 4 * 1024;
/// Axes of a matrix, besides that of its shards.
const AXES: usize = 16;

macro_rules! dimensions {
    ($($(#[$description:meta])* $field:ident: $type:ident { $($variant:ident),* })*) => {
        $(
            $(#[$description])*
            #[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
            pub(super) enum $type { $($variant),* }
        )*

        /// One choice in each dimension.
        #[derive(Clone, Copy, Debug, Serialize, Deserialize)]
        pub(super) struct Case { $(pub(super) $field: $type),* }

        impl Case {
            fn random(generator: &mut Generator) -> Self {
                Self { $($field: {
                    let all = [$($type::$variant),*];
                    all[generator.below(all.len())]
                }),* }
            }

            fn choices(self) -> Vec<(&'static str, u8)> {
                vec![$((stringify!($field), self.$field as u8)),*]
            }
        }
    };
}

dimensions! {
    start: Start { Manual, Narrowed, Retry, Fire, Timer, Event, Chain }
    /// The operator of the conditions, and the value that is worst for it.
    condition: Condition { Pointers, Integers, Fractions, Lists, Text }
    /// What conditions and calls read: the values of the start, as many results as are allowed, or more.
    source: Source { Start, Results, TooManyResults }
    graph: Graph { Single, Flat, Dense, Approvals, Finally }
    items: Items { One, Matrix, Names, EachHost, Rollout }
    work: Work { Workspace, Script, Http, Call }
}

impl Case {
    /// Each case has as many pairs of choices as it can that no earlier one has.
    pub(super) fn generate(generator: &mut Generator, count: usize) -> Vec<Self> {
        let pairs = |case: Self| {
            let choices = case.choices();
            Vec::from_iter(choices.iter().flat_map(|one| choices.iter().map(move |other| (*one, *other))))
        };
        let mut seen = BTreeSet::new();
        let mut cases = Vec::new();
        for _ in 0..count {
            let candidates = (0..200).map(|_| Self::random(generator));
            let best =
                candidates.max_by_key(|it| pairs(*it).iter().filter(|pair| !seen.contains(*pair)).count());
            seen.extend(best.into_iter().flat_map(pairs));
            cases.extend(best);
        }
        cases
    }

    /// JSON text of at most `bytes`.
    pub(super) fn value(self, bytes: usize) -> String {
        let list = |element: &str, bytes: usize| {
            format!("[{}]", vec![element; (bytes - 2) / (element.len() + 1)].join(","))
        };
        match self.condition {
            Condition::Pointers => format!("1.{}", "0".repeat(bytes - 2)),
            Condition::Integers => list("1", bytes),
            Condition::Fractions => list("1.1", bytes),
            Condition::Lists => format!("[{},{}]", list("1.0", bytes * 2 / 3 - 2), list("1", bytes / 3)),
            Condition::Text => format!("\"{}\"", "a".repeat(bytes - 2)),
        }
    }

    /// A condition that reads all of the values at `paths`.
    fn expression(self, paths: &[String], holds: bool) -> Option<Expression> {
        let test = |path: &String| match self.condition {
            Condition::Pointers => format!("{path} < 1"),
            Condition::Integers => format!("2 in {path}"),
            Condition::Fractions => format!("1.2 in {path}"),
            Condition::Lists => format!("{path}[0] == {path}[1] && false"),
            Condition::Text => format!("{path}.contains('aaaba')"),
        };
        let count = paths.len().div_ceil(if self.condition == Condition::Lists { 2 } else { 1 });
        let text = Vec::from_iter(paths[..count].iter().map(test)).join(" || ");
        let text = if holds { format!("!({text})") } else { text };
        Some(Expression::parse(&text, &["parameters", "steps", "event"]).expect("within the limits"))
    }

    fn producers(self) -> usize {
        match self.source {
            Source::Start => 0,
            // The approvals of a rollout precede all other steps.
            _ if self.items == Items::Rollout && self.graph == Graph::Approvals => 0,
            Source::Results => READ_RESULTS_BYTES_MAX / STEP_RESULTS_BYTES_MAX,
            Source::TooManyResults => EXPRESSION_PATHS_MAX,
        }
    }

    fn paths(self, count: usize) -> Vec<String> {
        let path = |number: usize| match self.producers() {
            0 => "parameters.large".to_owned(),
            producers => format!("steps.p{}.result", number % producers),
        };
        (0..count).map(path).collect()
    }

    /// The largest definition. With `filter_paths`, each of its event filters reads the payload that often.
    pub(super) fn definition(self, filter_paths: usize) -> Definition {
        let mut definition = self.without_steps(filter_paths);
        if self.graph == Graph::Single {
            definition.inputs =
                names("/", INPUTS_MAX).map(|target| (target, "/event/payload".into())).collect();
            definition.offline = Some(Span::hours(1));
            return definition;
        }

        let mut steps = self.first_steps();
        let first = Vec::from_iter(steps.iter().map(|step| step.name.clone()));
        let inherited = definition.hosts.as_ref().map_or(0, |hosts| hosts.selector.names.len());
        // The list of steps needs a few bytes of its own.
        let mut bytes = codec::encode(&(&definition, &steps)).len() + 8;
        for number in 0..(WORKFLOW_STEPS_MAX - first.len()).min(INHERITED_HOST_NAMES_MAX / inherited.max(1)) {
            let step = self.step(number, &first);
            bytes += codec::encode_since(codec::VERSION, &step).len();
            if bytes > DEFINITION_BYTES_MAX {
                break;
            }
            steps.push(step);
        }
        definition.action = Action::Workflow { steps, since: Since };
        definition
    }

    fn without_steps(self, filter_paths: usize) -> Definition {
        let mut definition =
            Definition { hosts: self.hosts().map(Box::new), ..with_settings(self.action(true)) };
        definition.lost_after = definition.hosts.as_ref().map(|_| TIMEOUT_MAX);
        let from = (self.start == Start::Event).then(|| "/event/payload".to_owned());
        let default = from.is_none().then(|| self.value(VALUE_BYTES));
        definition.parameters.insert("large".into(), Parameter { schema: "{}".into(), default, from });

        let mut triggers = Vec::new();
        definition.trigger = match self.start {
            Start::Manual | Start::Narrowed | Start::Retry => Trigger::Manual,
            Start::Fire => Trigger::Interval { every: Span::seconds(1), anchor: None },
            Start::Timer => Trigger::Timer { since: Since },
            Start::Chain => Trigger::After { tasks: vec![OTHER], condition: AfterCondition::AllDone },
            Start::Event => {
                let paths = vec!["event.payload".to_owned(); filter_paths];
                triggers.extend((1..=SCHEDULES_MAX).map(|number| TriggerOptions {
                    filter: self.expression(&paths, number == SCHEDULES_MAX),
                    parameters: Some(Sealed::in_clear(r#"{"n0":1}"#.into())),
                    dates: escapement_schedule::DateRules { day_starts_at: 1, ..Default::default() },
                }));
                let event = Trigger::Event { name: "push".into(), filter: BTreeMap::new() };
                Trigger::Schedules { schedules: vec![event; SCHEDULES_MAX], since: Since }
            }
        };

        let reads_previous =
            self.producers() > 0 && self.start != Start::Timer && self.items != Items::Rollout;
        if reads_previous {
            definition.overlap = Overlap::QueueAll;
            // The first two are `large` and that of `per_key`. Validation never lets a key be a watermark.
            for (number, parameter) in definition.parameters.values_mut().skip(2).enumerate() {
                parameter.from = Some(format!("/previous/result/p{}", number % self.producers()));
            }
        }
        definition.has_env = true;
        definition.offsets = Some(escapement_schedule::ZoneOffsets::default());
        definition.trigger_options = triggers;
        definition.reads_previous = reads_previous;
        definition.host_order = (self.items == Items::Rollout).then_some(HostOrder::ByHost);
        definition
    }

    fn hosts(self) -> Option<Hosts> {
        let (run, count) = match self.items {
            Items::One | Items::Matrix if self.start == Start::Narrowed => (RunOn::One, 0),
            Items::One | Items::Matrix => return None,
            Items::Names => (RunOn::One, MATRIX_ITEMS_MAX),
            Items::EachHost | Items::Rollout => (RunOn::Each, INHERITED_HOST_NAMES_MAX / WORKFLOW_STEPS_MAX),
        };
        Some(Hosts {
            selector: HostSelector {
                labels: host_labels(),
                names: names("h", count).map(Into::into).collect(),
            },
            run,
            batch: if run == RunOn::Each { vec![BatchSize::Percent(100)] } else { Vec::new() },
            stop_after_failures: (run == RunOn::Each).then_some(u32::MAX),
            if_offline: if self.items == Items::Names { IfOffline::Skip } else { IfOffline::Wait },
            wait: (self.items != Items::Names).then_some(TIMEOUT_MAX),
        })
    }

    fn action(self, has_workspace: bool) -> Action {
        if self.work == Work::Http {
            let (method, url) = ("POST".into(), "https://example.com".into());
            let (headers, completion) = (BTreeMap::new(), Completion::Response);
            return Action::Http(HttpAction {
                method,
                url,
                headers,
                body: None,
                completion,
                junit: false,
                secrets_in_artifacts: Vec::new(),
            });
        }

        let mut action = Action::Process(ProcessAction::new("/bin/sh"));
        action.change_setup(|setup| {
            setup.script = Some(Script::new("true", InterpreterSource::Default));
            setup.inherited = ["A".into()].into();
            setup.uses = Some("sql".into());
            setup.credentials = ["url".into()].into();
            setup.path = vec!["/opt/bin".into()];
            setup.millicpus = Some(500);
            setup.has_stdout_result = true;
            setup.secrets_in_artifacts = vec!["a".into()];
            setup.checkout = (has_workspace && self.work == Work::Workspace).then(Box::default);
            setup.reboots = self.work == Work::Script && self.items == Items::Rollout;
            setup.workspace = (has_workspace && self.work == Work::Workspace).then(|| Workspace {
                git: Some("/git".into()),
                reference: Some("main".into()),
                token: Some("{{secrets.a}}".into()),
                depth: Some(0),
                is_shared: !matches!(self.items, Items::EachHost | Items::Rollout),
                is_local: true,
                ..Workspace::default()
            });
        });
        action
    }

    /// The steps with results, and the approvals that are waived.
    fn first_steps(self) -> Vec<Step> {
        let noop = StepWork::Action(Action::Builtin { operation: Operation::Noop, parameters: None });
        let mut steps =
            Vec::from_iter(names("p", self.producers()).map(|name| Step::new(name, noop.clone())));
        let producers = Vec::from_iter(names("p", self.producers()));
        for name in names("a", if self.graph == Graph::Approvals { CONDITIONAL_APPROVALS_MAX } else { 0 }) {
            let asked =
                crate::tasks::parameters::Parameter { schema: "{}".into(), default: None, from: None };
            let parameters = [("version".into(), asked)].into();
            let approval = Approval {
                role: Some("admin".into()),
                not_requester: true,
                expires: Some(SPAN_MAX),
                parameters,
            };
            let mut step = Step { needs: producers.clone(), ..Step::new(name, StepWork::Approval(approval)) };
            step.options.change(|options| options.expression = self.expression(&self.paths(2), false));
            steps.push(step);
        }
        steps
    }

    /// Only the first runs. It has no workspace, so that a set-up must consider all others.
    fn step(self, number: usize, first: &[String]) -> Step {
        let is_first = number == 0;
        let work = if self.work == Work::Call {
            let templates = self.paths(PARAMETERS_MAX).into_iter().map(|path| format!("\"{{{{{path}}}}}\""));
            let parameters =
                names("n", if is_first { PARAMETERS_MAX - 1 } else { 0 }).zip(templates).collect();
            let author = Some(Box::new(CallAuthor { subject: "ann".into(), ..CallAuthor::default() }));
            StepWork::Call(Call { task: OTHER, parameters, author }, Since)
        } else {
            StepWork::Action(self.action(!is_first))
        };
        let mut step = Step { needs: first.to_vec(), ..Step::new(format!("s{number}"), work) };
        if self.graph == Graph::Dense {
            step.needs.extend(names("s", number));
        }
        if self.graph == Graph::Finally && number > 2 {
            step.is_finally = true;
            step.when = When::Always;
        }

        // Long conditions would leave no room for the edges of these graphs.
        let has_edges = matches!(self.graph, Graph::Dense | Graph::Finally);
        let paths = match self.source {
            _ if has_edges && number > 2 => 0,
            Source::Results => COMPARED_BYTES_MAX / STEP_RESULTS_BYTES_MAX - 1,
            Source::Start | Source::TooManyResults => EXPRESSION_PATHS_MAX,
        };
        if self.condition == Condition::Pointers && number == 1 {
            let pointers = self.paths(FILTER_VALUES_MAX).into_iter();
            step.condition =
                pointers.map(|path| (format!("/{}", path.replace('.', "/")), "2".into())).collect();
        } else if paths > 0 {
            step.options.change(|it| it.expression = self.expression(&self.paths(paths), is_first));
        }
        step.options.change(|options| options.is_join = self.graph == Graph::Approvals);
        if self.work == Work::Http && self.items == Items::One {
            self.make_wait(&mut step, number);
        }
        if is_first { self.with_items(with_step_settings(step)) } else { step }
    }

    /// One step polls, and one waits.
    fn make_wait(self, step: &mut Step, number: usize) {
        if number == 2 {
            let poll = Poll { every: Span::seconds(1), within: SPAN_MAX, until: None, fail_if: None };
            step.options.change(|options| options.poll = Some(Box::new(poll)));
        } else if number == 3 {
            let expression = self.expression(&["event.payload".to_owned()], true);
            let event = AwaitedEvent { name: "push".into(), filter: BTreeMap::new(), expression };
            step.work = Wait::WORK;
            step.options
                .change(|options| options.wait = Some(Box::new(Wait::Event { event, within: SPAN_MAX })));
        }
    }

    fn with_items(self, mut step: Step) -> Step {
        if self.items == Items::Names {
            step.hosts =
                self.hosts().map(|hosts| Box::new(Hosts { selector: HostSelector::default(), ..hosts }));
        }
        if self.items != Items::Matrix {
            return step;
        }

        step.matrix = names("x", AXES - 1).map(|name| (name, Axis::Values("[0]".into()))).collect();
        step.matrix
            .insert("y".into(), Axis::Values(format!("{:?}", Vec::from_iter(0..MATRIX_ITEMS_MAX / 2))));
        step.max_parallel = Some(MATRIX_PARALLEL_MAX);
        let long_number = |number: usize| [("y".to_owned(), format!("{number}.{}", "0".repeat(500)))].into();
        step.options.change(|options| {
            options.exclude = (0..EXCLUSIONS_MAX).map(long_number).collect();
            options.split = Some(2);
            options.delivery = Some(Delivery::AtLeastOnce);
        });
        step
    }
}

pub(super) fn names(prefix: &str, count: usize) -> impl Iterator<Item = String> {
    (0..count).map(move |number| format!("{prefix}{number}"))
}

pub(super) fn host_labels() -> Labels {
    names("l", LABELS_MAX).map(|name| (name.into(), "v".into())).collect()
}

fn retry_on() -> Option<RetryOn> {
    let ranges = vec![Numbers { first: 1, last: 2 }; RETRY_ON_RANGES_MAX];
    Some(RetryOn { http_status: ranges.clone(), exit_codes: ranges, ..RetryOn::default() })
}

/// A task with the fields that go with every case.
pub(super) fn with_settings(action: Action) -> Definition {
    let parameter = Parameter { schema: r#"{"minimum":0}"#.into(), default: Some("0".into()), from: None };
    let labels = Vec::from_iter(names("l", LABELS_MAX).map(Into::into));
    Definition {
        description: "d".repeat(DESCRIPTION_BYTES_MAX),
        kind: WorkKind::TestExecution,
        timeout: TIMEOUT_MAX,
        execution_timeout: Some(SPAN_MAX),
        queue_timeout: Some(SPAN_MAX),
        retry: Retry { max_attempts: ATTEMPTS_MAX, ..Retry::DEFAULT },
        retry_on: retry_on(),
        circuit_breaker: Some(CircuitBreaker::DEFAULT),
        misfire: Misfire::of(MisfirePolicy::RunAll),
        overlap: Overlap::Allow,
        delivery: Delivery::AtMostOnce,
        priority: PRIORITY_MAX,
        resources: names("r", RESOURCES_PER_TASK_MAX).map(|name| (name, 1)).collect(),
        jitter: Span(1),
        calendars: names("c", CALENDARS_PER_TASK_MAX).collect(),
        labels: names("l", LABELS_MAX).map(|name| (name, "v".into())).collect(),
        start_at: Some(Timestamp(0)),
        end_at: Some(Timestamp::MAX),
        max_runs: Some(u32::MAX),
        max_concurrent: Some(CAPACITY_MAX),
        pause_after_failures: Some(u32::MAX),
        notify: names("n", NOTIFY_PER_TASK_MAX).collect(),
        author: Some(Box::new(Author { subject: "ann".into(), labels, permissions: Vec::new() })),
        max_losses: Some(LOSSES_MAX),
        deadline: Some(Deadline::After(SPAN_MAX)),
        parameters: names("n", PARAMETERS_MAX - 1).map(|name| (name, parameter.clone())).collect(),
        delete_after: Some(SPAN_MAX),
        keep_executions: Some(SPAN_MAX),
        per_key: Some(
            PerKey { parameter: "n0".into(), max_concurrent: Some(CAPACITY_MAX), rate: None }.into(),
        ),
        title: Some("{{parameters.large}}".repeat(TITLE_BYTES_MAX / 20)),
        ..Definition::new("n".repeat(NAME_BYTES_MAX), Trigger::Manual, action)
    }
}

fn with_step_settings(mut step: Step) -> Step {
    step.options.change(|options| {
        options.description = "d".repeat(DESCRIPTION_BYTES_MAX);
        options.allows_failure = true;
        options.workspace = WorkspaceUse::None;
    });
    Step {
        timeout: Some(TIMEOUT_MAX),
        retry: Some(Retry::DEFAULT),
        retry_on: retry_on(),
        max_losses: Some(LOSSES_MAX),
        resources: names("s", RESOURCES_PER_TASK_MAX).map(|name| (name, 1)).collect(),
        ..step
    }
}
