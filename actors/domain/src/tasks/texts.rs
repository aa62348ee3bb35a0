//! The one walk over the texts of a definition. Masking and the checks of references use it.
//!
//! Invariant: every type that has a text is taken apart without `..`, so a new field does not compile until it is
//! classified here. A field that is bound to `_` is shown to every reader as it was written, and braces in it are text.

use std::collections::{BTreeMap, BTreeSet};

use escapement_schedule::trigger::Trigger;

use super::action::{
    Action, ContainerAction, HttpAction, KubernetesJob, Mount, Operation, ProcessAction, ProgramSetup,
};
use super::claims::PerKey;
use super::definition::{Author, Definition};
use super::parameters::Parameter;
use super::script::{InterpreterSource, Script};
use super::trigger_options::TriggerOptions;
use crate::hosts::{HostSelector, Hosts};
use crate::workflows::{
    Approval, Axis, Call, CallAuthor, CheckoutOptions, Step, StepOptions, StepWork, Workspace,
};

/// The owner of the texts of a task's workspace. Each action has a copy of them, so they are visited repeatedly.
pub const WORKSPACE: &str = "/workspace";

/// What the variable of a reusable step's input begins with.
pub const INPUT_PREFIX: &str = "INPUT_";
/// In the variable of one value of a list or a map, it stands between the input and the key.
pub const INPUT_KEY_SEPARATOR: &str = "__";
/// The variable that lists those variables of a built-in step whose value is JSON. All others have text.
pub const JSON_INPUTS: &str = "ESCAPEMENT_JSON_INPUTS";

/// The inputs that a standard step declares credentials. They are not stored, so they also apply to the copies of that step
/// which earlier releases have saved.
#[must_use]
pub fn standard_credentials(uses: &str) -> &'static [&'static str] {
    match uses {
        "copy" => &["key", "password", "secret_access_key"],
        "sql" => &["password"],
        "ssh" => &["key"],
        _ => &[],
    }
}

/// How a text is searched for credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// It is not searched: every reader sees it.
    Public,
    /// Free text.
    Words,
    /// An input that its step declares a credential.
    Credential,
    /// The script of a reusable step, which gets its credentials as inputs. Every reader sees it.
    StepScript,
    /// A URL to call.
    Url,
    /// The URL of a repository.
    Repository,
    /// JSON text.
    Json,
}

/// What happens to the references in a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum References {
    /// They are text.
    Literal,
    /// They would stay text in an action, so they are an error.
    Refused,
    /// Values are substituted, and the result is recorded in plain text.
    Recorded,
    /// An attempt gets values.
    Values,
    /// An attempt gets values, secrets and ID tokens.
    Secrets,
}

/// The place of a text in its field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slot<'a> {
    /// It is the field.
    Whole,
    /// It is the value with this name.
    Entry(&'a str),
    /// It is the item at this position.
    Item(usize),
}

/// One text of a definition.
#[derive(Debug)]
pub struct Text<'a> {
    /// The JSON Pointer of its task, step, action or workspace.
    pub owner: &'a str,
    /// The path from there to its field.
    pub field: &'a str,
    /// The text's place in that field.
    pub slot: Slot<'a>,
    /// How it is masked.
    pub content: Content,
    /// What happens to its references.
    pub references: References,
    /// The text.
    pub value: &'a mut String,
}

impl Text<'_> {
    /// The text's JSON Pointer in the task's document.
    #[must_use]
    pub fn pointer(&self) -> String {
        let Self { owner, field, .. } = self;
        match self.slot {
            Slot::Whole => format!("{owner}/{field}"),
            Slot::Entry(name) => format!("{owner}/{field}/{}", name.replace('~', "~0").replace('/', "~1")),
            Slot::Item(index) => format!("{owner}/{field}/{index}"),
        }
    }
}

/// Receives each text.
pub type Visitor<'a> = &'a mut dyn FnMut(Text<'_>);

#[derive(Clone, Copy)]
struct Class(Content, References);

/// A name or a path in an action. Allow lists and placement depend on these.
const NAME: Class = Class(Content::Public, References::Refused);
/// What a program or a target receives.
const INPUT: Class = Class(Content::Words, References::Secrets);
/// A value that a step compares with, or that its matrix lists.
const CONSTANT: Class = Class(Content::Json, References::Literal);

/// The fields of one owner.
struct Fields<'a> {
    owner: &'a str,
    visitor: Visitor<'a>,
}

impl Fields<'_> {
    fn visit(&mut self, field: &str, slot: Slot<'_>, Class(content, references): Class, value: &mut String) {
        (self.visitor)(Text { owner: self.owner, field, slot, content, references, value });
    }

    fn text(&mut self, field: &str, class: Class, value: &mut String) {
        self.visit(field, Slot::Whole, class, value);
    }

    fn optional(&mut self, field: &str, class: Class, value: &mut Option<String>) {
        if let Some(value) = value {
            self.text(field, class, value);
        }
    }

    fn items(&mut self, field: &str, class: Class, values: &mut [String]) {
        for (index, value) in values.iter_mut().enumerate() {
            self.visit(field, Slot::Item(index), class, value);
        }
    }

    fn entries(&mut self, field: &str, class: Class, values: &mut BTreeMap<String, String>) {
        for (name, value) in values {
            self.visit(field, Slot::Entry(name), class, value);
        }
    }

    /// Visits an action's variables, among which are the inputs of its reusable step.
    fn variables(&mut self, env: &mut BTreeMap<String, String>, setup: &ProgramSetup) {
        let Some(uses) = &setup.uses else { return self.entries("env", INPUT, env) };
        let is_declared = |variable: &str| {
            let Some(input) = variable.strip_prefix(INPUT_PREFIX) else { return false };
            let input = input.split(INPUT_KEY_SEPARATOR).next().unwrap_or_default().to_ascii_lowercase();
            setup.credentials.contains(&input) || standard_credentials(uses).contains(&input.as_str())
        };

        // The variable of a list or a map has only its keys.
        let inputs = env.keys().filter(|name| name.starts_with(INPUT_PREFIX));
        let mut collections = BTreeSet::new();
        for (collection, _) in inputs.filter_map(|name| name.split_once(INPUT_KEY_SEPARATOR)) {
            collections.insert(collection.to_owned());
        }

        for (name, value) in env {
            let content = if collections.contains(name) {
                Content::Public
            } else if is_declared(name) {
                Content::Credential
            } else {
                Content::Words
            };
            self.visit("env", Slot::Entry(name), Class(content, References::Secrets), value);
        }
    }
}

impl Definition {
    /// Visits its texts, with pointers as responses have them.
    pub fn visit_texts(&mut self, visitor: Visitor<'_>) {
        let Self {
            name: _,
            description: _,
            kind: _,
            trigger,
            action,
            inputs: _,
            timeout: _,
            execution_timeout: _,
            queue_timeout: _,
            retry: _,
            retry_on: _,
            circuit_breaker: _,
            misfire: _,
            overlap: _,
            delivery: _,
            priority: _,
            resources: _,
            jitter: _,
            calendars: _,
            labels: _,
            start_at: _,
            end_at: _,
            max_runs: _,
            max_concurrent: _,
            pause_after_failures: _,
            notify: _,
            author,
            max_losses: _,
            deadline: _,
            parameters,
            hosts,
            lost_after: _,
            offline: _,
            delete_after: _,
            keep_executions: _,
            per_key,
            title,
            has_env: _,
            trigger_options,
            reads_previous: _,
            host_order: _,
            offsets: _,
            has_special_values: _,
            keep_artifacts: _,
            has_own_run_limit: _,
        } = self;

        // Every execution shows its parameters and its cause, so a mask on their sources would hide nothing.
        for Parameter { schema: _, default: _, from: _ } in parameters.values() {}
        for TriggerOptions { filter: _, parameters: _, dates: _ } in trigger_options {}
        public_trigger(trigger);

        public_hosts(hosts.as_deref());
        let (None | Some(Author { subject: _, labels: _, permissions: _ })) = author.as_deref();
        let (None | Some(PerKey { parameter: _, max_concurrent: _, rate: _ })) = per_key.as_deref();

        Fields { owner: "", visitor }.optional("title", Class(Content::Public, References::Recorded), title);
        action.visit_texts("/action", visitor);
    }
}

fn public_trigger(trigger: &Trigger) {
    match trigger {
        Trigger::Cron { expression: _, timezone: _, dst: _, syntax: _ }
        | Trigger::Interval { every: _, anchor: _ }
        | Trigger::Once { at: _, if_past: _ }
        | Trigger::Event { name: _, filter: _ }
        | Trigger::After { tasks: _, condition: _ }
        | Trigger::Manual
        | Trigger::Rrule { rule: _, start: _, timezone: _, dst: _, since: _ }
        | Trigger::Timer { since: _ }
        | Trigger::Schedules { schedules: _, since: _ } => {}
    }
}

fn public_hosts(hosts: Option<&Hosts>) {
    let Some(Hosts { selector, run: _, batch: _, stop_after_failures: _, if_offline: _, wait: _ }) = hosts
    else {
        return;
    };
    let HostSelector { labels: _, names: _ } = selector;
}

impl Step {
    /// Visits its texts and those of its action. `owner` is its pointer.
    pub fn visit_texts(&mut self, owner: &str, visitor: Visitor<'_>) {
        let Self {
            name: _,
            work,
            needs: _,
            when: _,
            condition,
            matrix,
            max_parallel: _,
            timeout: _,
            retry: _,
            retry_on: _,
            max_losses: _,
            resources: _,
            hosts,
            is_finally: _,
            options,
        } = self;
        public_hosts(hosts.as_deref());

        let mut fields = Fields { owner, visitor };
        fields.entries("if", CONSTANT, condition);
        for (name, axis) in matrix {
            match axis {
                Axis::Values(values) => fields.visit("matrix", Slot::Entry(name), CONSTANT, values),
                Axis::From(_) => {}
            }
        }
        options.change(|options| {
            let StepOptions {
                description: _,
                is_join: _,
                allows_failure: _,
                expression: _,
                exclude,
                workspace: _,
                split: _,
                wait,
                poll: _,
                delivery: _,
                is_whole_task: _,
                reads_commit: _,
                rollout: _,
            } = options;
            for (index, values) in exclude.iter_mut().enumerate() {
                fields.entries(&format!("exclude/{index}"), CONSTANT, values);
            }
            if let Some(crate::workflows::Wait::Event { event, .. }) = wait.as_deref_mut() {
                fields.entries("wait/filter", CONSTANT, &mut event.filter);
            }
        });

        match work {
            StepWork::Action(action) => action.visit_texts(&format!("{owner}/action"), visitor),
            StepWork::Call(Call { task: _, parameters, author }, _) => {
                let (None | Some(CallAuthor { subject: _, roles: _, groups: _ })) = author.as_deref();
                fields.entries("call/parameters", Class(Content::Json, References::Recorded), parameters);
            }
            // Its parameters are public, like those of a task.
            StepWork::Approval(Approval { role: _, not_requester: _, expires: _, parameters: _ }) => {}
        }
    }
}

impl Action {
    /// Visits its texts, those of its steps, and those of their workspace. `owner` is its pointer.
    pub fn visit_texts(&mut self, owner: &str, visitor: Visitor<'_>) {
        let mut fields = Fields { owner, visitor };
        match self {
            Self::Http(HttpAction {
                method,
                url,
                headers,
                body,
                completion: _,
                junit: _,
                secrets_in_artifacts,
            }) => {
                fields.items("secrets_in_artifacts", NAME, secrets_in_artifacts);
                fields.text("method", NAME, method);
                fields.text("url", Class(Content::Url, References::Secrets), url);
                fields.optional("body", Class(Content::Json, References::Secrets), body);
                fields.entries("headers", INPUT, headers);
            }
            Self::Process(process) => visit_process(process, &mut fields),
            Self::Container(container, _) => visit_container(container, &mut fields),
            Self::Queue { queue, payload } => {
                fields.text("queue", NAME, queue);
                fields.optional("payload", Class(Content::Json, References::Values), payload);
            }
            Self::Builtin { operation, parameters } => {
                let references = match operation {
                    // They name a directory of the node.
                    Operation::Backup { since: _ } => References::Refused,
                    Operation::Noop | Operation::Housekeeping | Operation::Report { since: _ } => {
                        References::Values
                    }
                };
                fields.optional("parameters", Class(Content::Json, references), parameters);
            }
            Self::Workflow { steps, since: _ } => {
                for step in steps {
                    step.visit_texts(&format!("{owner}/steps/{}", step.name), visitor);
                }
            }
        }
    }
}

fn visit_process(process: &mut ProcessAction, fields: &mut Fields<'_>) {
    let ProcessAction {
        program,
        args,
        env,
        stdin,
        limits: _,
        user,
        directory,
        artifacts,
        junit,
        kill_grace: _,
        setup,
    } = process;
    match interpreter_field(setup) {
        Some(field) => {
            fields.visit(field, Slot::Item(0), NAME, program);
            for (index, argument) in args.iter_mut().enumerate() {
                fields.visit(field, Slot::Item(index + 1), INPUT, argument);
            }
        }
        None => {
            fields.text("program", NAME, program);
            fields.items("args", INPUT, args);
        }
    }
    fields.optional("stdin", INPUT, stdin);
    fields.variables(env, setup);
    fields.optional("user", NAME, user);
    fields.optional("directory", Class(Content::Public, References::Values), directory);
    fields.items("artifacts", NAME, artifacts);
    fields.optional("junit", NAME, junit);
    setup.change(|setup| visit_setup(setup, fields));
}

fn visit_container(container: &mut ContainerAction, fields: &mut Fields<'_>) {
    let ContainerAction {
        image,
        command,
        entrypoint,
        env,
        mounts,
        limits: _,
        pull: _,
        kill_grace: _,
        artifacts,
        junit,
        kubernetes,
        setup,
    } = container;
    fields.text("image", NAME, image);
    fields.items(interpreter_field(setup).unwrap_or("entrypoint"), INPUT, entrypoint);
    fields.items("command", INPUT, command);
    fields.variables(env, setup);
    for (index, Mount { source, target, read_only: _ }) in mounts.iter_mut().enumerate() {
        fields.text(&format!("mounts/{index}/source"), NAME, source);
        fields.text(&format!("mounts/{index}/target"), NAME, target);
    }
    fields.items("artifacts", NAME, artifacts);
    fields.optional("junit", NAME, junit);
    if let Some(KubernetesJob { namespace, resources, template }) = kubernetes.as_deref_mut() {
        let document = Class(Content::Json, References::Refused);
        fields.optional("kubernetes/namespace", NAME, namespace);
        fields.optional("kubernetes/resources", document, resources);
        fields.optional("kubernetes/template", document, template);
    }
    setup.change(|setup| visit_setup(setup, fields));
}

/// The field that has chosen the interpreter of an action's script, if it has one.
fn interpreter_field(setup: &ProgramSetup) -> Option<&'static str> {
    Some(match setup.script.as_ref()?.interpreter {
        InterpreterSource::Field => "interpreter",
        InterpreterSource::Default | InterpreterSource::Shebang => "script",
        InterpreterSource::BuiltIn(_) => "uses",
    })
}

fn visit_setup(setup: &mut ProgramSetup, fields: &mut Fields<'_>) {
    let ProgramSetup {
        script,
        inherited: _,
        workspace,
        reboots: _,
        uses,
        path,
        checkout,
        millicpus: _,
        secrets_in_artifacts,
        credentials: _,
        has_stdout_result: _,
    } = setup;
    fields.items("path", NAME, path);
    fields.items("secrets_in_artifacts", NAME, secrets_in_artifacts);
    if let Some(Script { text, interpreter: _ }) = script {
        let content = if uses.is_some() { Content::StepScript } else { Content::Words };
        fields.text("script", Class(content, References::Literal), text);
    }
    if let Some(workspace) = workspace {
        workspace.visit_texts(fields.visitor);
    }
    if let Some(CheckoutOptions { lfs: _, submodules: _, ssh_key, known_hosts }) = checkout.as_deref_mut() {
        let mut fields = Fields { owner: WORKSPACE, visitor: fields.visitor };
        fields.optional("ssh_key", INPUT, ssh_key);
        fields.optional("known_hosts", INPUT, known_hosts);
    }
}

impl Workspace {
    /// Visits its texts.
    pub fn visit_texts(&mut self, visitor: Visitor<'_>) {
        let Self {
            git,
            reference,
            token,
            depth: _,
            is_shared: _,
            is_set_up: _,
            is_local: _,
            needs: _,
            run: _,
        } = self;
        let mut fields = Fields { owner: WORKSPACE, visitor };
        fields.optional("git", Class(Content::Repository, References::Recorded), git);
        fields.optional("ref", Class(Content::Public, References::Recorded), reference);
        fields.optional("token", INPUT, token);
    }
}
