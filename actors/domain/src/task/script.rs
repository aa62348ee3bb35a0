//! Scripts: text that a program or a container's entry point gets as a file.
//!
//! The action's program is the interpreter, so allow lists and placement apply to what really runs. The path of the
//! file becomes its last argument.

use serde::{Deserialize, Serialize};

/// A script. It is never a template: values reach it as variables.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Script {
    /// Its text.
    pub text: String,
    /// What has chosen the interpreter.
    pub interpreter: InterpreterSource,
}

/// What has chosen the interpreter of a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum InterpreterSource {
    /// Nothing, or `interpreter: bash`: it runs under bash, and stops at its first failure.
    Default,
    /// Its first line.
    Shebang,
    /// The field `interpreter`.
    Field,
}

impl Script {
    /// The program and the arguments that a definition stores for the default interpreter. A host adds the options that
    /// stop at a failure. Definitions of earlier releases have no `-u`.
    pub const DEFAULT_INTERPRETER: [&'static str; 2] = ["bash", "-u"];
    /// The variables with the parameters begin with this.
    pub const PARAMETER_PREFIX: &'static str = "PARAM_";
    /// The variables with the axes of a matrix begin with this.
    pub const AXIS_PREFIX: &'static str = "MATRIX_";

    /// A script.
    #[must_use]
    pub fn new(text: impl Into<String>, interpreter: InterpreterSource) -> Self {
        Self { text: text.into(), interpreter }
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
    listed == program || listed.rsplit_once('/').is_some_and(|(_, name)| name == program)
}
