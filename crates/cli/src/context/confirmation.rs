//! Asks before an operation that affects much work.

use std::io::{self, IsTerminal as _, Write as _};

use escapement_client::failure::Failure;

/// Asks a question that `y` confirms. `operation` names what needs the answer, and `declined` is the error for any other.
pub(crate) fn confirm(question: &str, operation: &str, declined: &str) -> Result<(), Failure> {
    if !io::stdin().is_terminal() {
        return Err(
            Failure::stopped(format!("{operation} needs a confirmation")).advise("add --yes if you are sure")
        );
    }

    write!(io::stderr(), "{question} [y/N] ")?;
    let mut reply = String::new();
    io::stdin().read_line(&mut reply)?;
    match reply.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::stopped(declined)),
    }
}
