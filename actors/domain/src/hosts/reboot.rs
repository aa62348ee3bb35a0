//! Steps that reboot their host.
//!
//! The host withholds the end of such an attempt until it has another boot id. The cluster keeps the attempt however long the host
//! is silent, and ends it at its timeout.
//!
//! Invariant: another attempt follows only one whose program failed while the host stayed up.

use escapement_base::codec::Since;
use escapement_base::timestamp::Span;

use crate::executions::failure::{Failure, FailureClass};
use crate::messages::command::AttemptOutcome;

/// How long a host that is back has to replace its earlier instance and to report.
pub const REPORT_TIMEOUT: Span = Span::seconds(30);
/// SIGHUP, SIGKILL and SIGTERM.
const SHUTDOWN_SIGNALS: [i32; 3] = [1, 9, 15];
/// A shell exits with this plus the signal that ended its command.
const SIGNAL_EXIT_BASE: i32 = 128;

fn may_be_shutdown(class: FailureClass) -> bool {
    match class {
        FailureClass::Signal(signal) => SHUTDOWN_SIGNALS.contains(&signal),
        FailureClass::ExitCode(code) => SHUTDOWN_SIGNALS.contains(&code.saturating_sub(SIGNAL_EXIT_BASE)),
        class => class == FailureClass::Died,
    }
}

/// The outcome of an attempt, or `None` while it waits for the reboot. `program` is `None` if its supervisor was killed.
#[must_use]
pub fn outcome(program: Option<AttemptOutcome>, has_rebooted: bool) -> Option<AttemptOutcome> {
    let result = match program {
        None => None,
        Some(AttemptOutcome::Succeeded(result)) => result,
        Some(AttemptOutcome::Failed(failure)) if may_be_shutdown(failure.class) => None,
        Some(AttemptOutcome::Failed(failure)) if has_rebooted && failure.class != FailureClass::TimedOut => {
            return Some(AttemptOutcome::Failed(Failure {
                class: FailureClass::Permanent(Since),
                ..failure
            }));
        }
        other => return other,
    };
    has_rebooted.then_some(AttemptOutcome::Succeeded(result))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_reboot_brings_success_and_only_an_error_ends_the_wait() {
        let failed = |class| Some(AttemptOutcome::Failed(Failure { class, ..Failure::new("") }));
        let succeeded = || Some(AttemptOutcome::Succeeded(None));
        let error = || failed(FailureClass::ExitCode(1));
        for (program, before, after) in [
            (succeeded(), None, succeeded()),
            (None, None, succeeded()),
            (failed(FailureClass::Signal(15)), None, succeeded()),
            (failed(FailureClass::ExitCode(143)), None, succeeded()),
            (failed(FailureClass::Died), None, succeeded()),
            (error(), error(), failed(FailureClass::Permanent(Since))),
        ] {
            assert_eq!([false, true].map(|it| outcome(program.clone(), it)), [before, after], "{program:?}");
        }
    }
}
