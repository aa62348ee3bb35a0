//! Scripts: text that a program or a container's entry point gets as a file.
//!
//! The action's program is the interpreter, so allow lists and placement apply to what really runs. The path of the
//! file becomes its last argument.

use escapement_base::codec::Since;
use serde::{Deserialize, Serialize};

/// A script. It is never a template: values reach it as variables.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Script {
    /// The script's text, or the name of a built-in step.
    pub text: String,
    /// What has chosen the interpreter.
    pub interpreter: InterpreterSource,
}

/// What has chosen the interpreter of a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InterpreterSource {
    /// Nothing, or `interpreter: bash`: it runs under bash, and stops at its first failure.
    Default,
    /// The script's first line.
    Shebang,
    /// The field `interpreter`.
    Field,
    /// `uses` names a built-in step, which the host's own binary runs.
    BuiltIn(Since<26>),
}

impl Script {
    /// The program and the arguments that a definition stores for the default interpreter. A host adds the options that
    /// stop at a failure. Definitions of earlier releases have no `-u`.
    pub const DEFAULT_INTERPRETER: [&'static str; 2] = ["bash", "-u"];
    /// The program that a definition stores for a built-in step. A host must allow one of the two. No interpreter can have
    /// this name, because of its spaces.
    pub const BUILT_IN_PROGRAM: &'static str = "bash or escapement";
    /// The variables with the parameters begin with this.
    pub const PARAMETER_PREFIX: &'static str = "PARAM_";
    /// The variables with the axes of a matrix begin with this.
    pub const AXIS_PREFIX: &'static str = "MATRIX_";

    /// A script.
    #[must_use]
    pub fn new(text: impl Into<String>, interpreter: InterpreterSource) -> Self {
        Self { text: text.into(), interpreter }
    }

    /// Whether it is a built-in step.
    #[must_use]
    pub fn is_built_in(&self) -> bool {
        matches!(self.interpreter, InterpreterSource::BuiltIn(_))
    }

    /// The variable in which a script gets a parameter or an axis.
    #[must_use]
    pub fn variable(prefix: &str, name: &str) -> String {
        prefix.to_owned() + &name.to_ascii_uppercase().replace('-', "_")
    }
}

/// Whether an entry of an allow list may be a program. The interpreter of a script can be a name without a directory.
#[must_use]
pub fn may_be_program(listed: &str, program: &str) -> bool {
    let is_named = |name: &str| match program {
        Script::BUILT_IN_PROGRAM => name == "bash" || name == "escapement",
        _ => name == program,
    };
    listed == program || listed.rsplit_once('/').is_some_and(|(_, name)| is_named(name))
}
