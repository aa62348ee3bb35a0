//! What a caller may learn about a hidden task. The manual prints this list.

use self::Fact::{
    Argument, Artifact, Description, Error, ExecutionId, Key, Label, Name, Output, Owner, Parameter, Payload,
    Requester, Result, Step, TaskId, TestCase, Title,
};

/// How a hidden task is connected with what the caller may see.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Relation {
    /// It shares only pools, queues, hosts, events or its name with visible tasks.
    Unrelated,
    Callee,
    NestedCallee,
    Caller,
    Predecessor,
    Successor,
    Leased,
}

/// A kind of marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fact {
    TaskId,
    ExecutionId,
    Name,
    Description,
    Label,
    Owner,
    Requester,
    Title,
    Parameter,
    /// A value that it passes to a call.
    Argument,
    Key,
    Payload,
    Step,
    Result,
    Error,
    Output,
    Artifact,
    TestCase,
}

impl Fact {
    pub(super) const ALL: [Self; 18] = [
        TaskId,
        ExecutionId,
        Name,
        Description,
        Label,
        Owner,
        Requester,
        Title,
        Parameter,
        Argument,
        Key,
        Payload,
        Step,
        Result,
        Error,
        Output,
        Artifact,
        TestCase,
    ];

    fn words(self) -> &'static str {
        match self {
            TaskId => "its id",
            ExecutionId => "the ids of its executions",
            Name => "its name",
            Description => "its description",
            Label => "its labels",
            Owner => "its owner",
            Requester => "who started it",
            Title => "its titles",
            Parameter => "its parameters",
            Argument => "the values that it passes",
            Key => "its keys",
            Payload => "its payload",
            Step => "the names of its steps",
            Result => "its results",
            Error => "its errors",
            Output => "its output",
            Artifact => "its artifacts",
            TestCase => "its test cases",
        }
    }
}

const EXCEPTIONS: [(Relation, &str, &[Fact]); 5] = [
    (Relation::Callee, "is called by a visible task", &[TaskId, ExecutionId, Result, Error, Step]),
    (Relation::NestedCallee, "is called by such a task", &[Result, Error]),
    (Relation::Caller, "calls a visible task", &[ExecutionId, Requester, Argument]),
    (Relation::Predecessor, "is followed by a visible task", &[TaskId, ExecutionId, Result]),
    (
        Relation::Leased,
        "has jobs in a queue that the API key names",
        &[TaskId, ExecutionId, Name, Title, Parameter, Payload],
    ),
];

/// No marker can show this, because the caller writes the name. `names.rs` tests it.
const TAKEN_NAME: (&str, &str) = ("has the name or slug that the caller gives a task", "that it is taken");

pub(super) fn all() -> impl Iterator<Item = (Relation, Fact)> {
    EXCEPTIONS.iter().flat_map(|(relation, _, facts)| facts.iter().map(|fact| (*relation, *fact)))
}

pub(super) fn is_allowed(fact: (Relation, Fact)) -> bool {
    all().any(|allowed| allowed == fact)
}

#[test]
fn the_manual_has_the_same_list() {
    let mut table = String::from("\n\n| a hidden task that | can show |\n| --- | --- |\n");
    for (_, relation, facts) in EXCEPTIONS {
        let facts: Vec<&str> = facts.iter().map(|fact| fact.words()).collect();
        table += &format!("| {relation} | {} |\n", facts.join(", "));
    }
    table += &format!("| {} | {} |\n\n", TAKEN_NAME.0, TAKEN_NAME.1);
    let manual = include_str!("../../../../../../docs/operations/permissions.md");
    assert!(manual.contains(&table), "docs/operations/permissions.md must have:{table}");
}
