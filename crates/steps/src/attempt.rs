//! What a step knows about its attempt: where its result goes, and whether it must stop.

use std::fmt;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::inputs::Inputs;

/// Why a step failed. The program prints it as `STEP: MESSAGE` and exits with 1.
#[derive(Debug)]
pub(crate) struct Failure(pub(crate) String);

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

pub(crate) struct Attempt {
    /// The same for every attempt of the execution.
    pub(crate) execution_id: String,
    pub(crate) result_bytes_max: usize,
    /// Private to the attempt, and removed after it.
    pub(crate) temp_dir: PathBuf,
    /// Whether the working directory is removed after the attempt, and none of its files is kept.
    pub(crate) discards_files: bool,
    /// Cancelled by SIGTERM or SIGINT, which the host sends for a timeout or a cancellation. The process is not ended
    /// by them: the step cleans up, and returns a failure. If its work was already done, it returns success.
    pub(crate) stop: CancellationToken,
    result_file: PathBuf,
}

impl Attempt {
    /// For tests: an attempt whose result is `directory/result`.
    #[cfg(test)]
    pub(crate) fn within(directory: &std::path::Path) -> Self {
        Self {
            execution_id: "e1".to_owned(),
            result_bytes_max: 65_536,
            temp_dir: directory.to_owned(),
            discards_files: false,
            stop: CancellationToken::new(),
            result_file: directory.join("result"),
        }
    }

    fn from_environment() -> Result<Self, Failure> {
        let missing =
            |name| Failure(format!("{name} is not set; only a node or an agent starts this command"));
        let variable = |name| std::env::var_os(name).ok_or_else(|| missing(name));
        let limit = "ESCAPEMENT_RESULT_BYTES_MAX";
        Ok(Self {
            execution_id: variable("ESCAPEMENT_EXECUTION_ID")?.to_string_lossy().into_owned(),
            result_bytes_max: variable(limit)?.to_string_lossy().parse().map_err(|_| missing(limit))?,
            temp_dir: variable("ESCAPEMENT_TEMP_DIR")?.into(),
            discards_files: variable("ESCAPEMENT_DISCARDS_FILES").is_ok(),
            stop: CancellationToken::new(),
            result_file: variable("ESCAPEMENT_RESULT_FILE")?.into(),
        })
    }

    /// Stores the step's result, which is JSON text. Fails if it is too large.
    pub(crate) fn store_result(&self, json: &[u8]) -> Result<(), Failure> {
        if json.len() > self.result_bytes_max {
            let (bytes, limit) = (json.len(), self.result_bytes_max);
            return Err(Failure(format!("the result has {bytes} bytes, and the limit is {limit}")));
        }
        std::fs::write(&self.result_file, json)
            .map_err(|error| Failure(format!("cannot store the result: {error}")))
    }
}

/// Cancels `stop` at the first SIGTERM or SIGINT. A thread waits for them, so that a step may block.
fn cancel_on_signal(stop: CancellationToken) -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    // The handlers are installed here, before the step can begin anything that it must clean up.
    let (mut terminate, mut interrupt) = {
        let _context = runtime.enter();
        (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?)
    };
    std::thread::Builder::new().spawn(move || {
        runtime.block_on(async {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
        });
        stop.cancel();
    })?;
    Ok(())
}

/// Runs a step as the whole process.
pub(crate) fn run_as_program(name: &str, step: fn(&Inputs, &Attempt) -> Result<(), Failure>) -> ExitCode {
    let run = || {
        let attempt = Attempt::from_environment()?;
        cancel_on_signal(attempt.stop.clone())
            .map_err(|error| Failure(format!("cannot handle signals: {error}")))?;
        step(&Inputs::from_environment()?, &attempt)
    };
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            // The exit code reports the failure even if nobody reads the message.
            let _ = writeln!(std::io::stderr(), "{name}: {failure}");
            ExitCode::FAILURE
        }
    }
}
