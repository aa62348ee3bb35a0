//! The programs that this process watches, and what they use right now.
//!
//! The list belongs to the process, like the process tree that it describes: a node has both guardians and supervisors.

use std::collections::BTreeMap;

use escapement_actors::host_samples::{PROGRAMS_MAX, ProgramSample};
use escapement_base::identifier::ExecutionId;
use parking_lot::Mutex;

use crate::procfs::{children, cpu_ticks, resident_bytes};

/// `USER_HZ` is 100 on every architecture that Escapement runs on.
const TICK_MS: u64 = 10;

/// By process id.
static WATCHED: Mutex<BTreeMap<u32, RunningProgram>> = Mutex::new(BTreeMap::new());

#[derive(Clone, Copy)]
struct RunningProgram {
    execution: ExecutionId,
    /// How many generations of our own processes are above the program.
    depth: usize,
    /// The CPU time of its guardian's earlier programs.
    earlier_cpu_ms: u64,
}

/// Keeps a program in the list.
#[derive(Debug)]
pub struct WatchedProgram(u32);

impl WatchedProgram {
    pub(crate) fn below_guardian(pid: u32, execution: ExecutionId, earlier_cpu_ms: u64) -> Self {
        WATCHED.lock().insert(pid, RunningProgram { execution, depth: 1, earlier_cpu_ms });
        Self(pid)
    }

    /// A supervisor starts a fork server, which starts the guardian.
    #[must_use]
    pub fn below_supervisor(pid: u32, execution: ExecutionId) -> Self {
        WATCHED.lock().insert(pid, RunningProgram { execution, depth: 3, earlier_cpu_ms: 0 });
        Self(pid)
    }
}

impl Drop for WatchedProgram {
    fn drop(&mut self) {
        WATCHED.lock().remove(&self.0);
    }
}

/// Measures the programs that are running. It blocks while it reads `/proc`.
#[must_use]
pub fn measure() -> Vec<ProgramSample> {
    let watched = WATCHED.lock().clone();
    let sample = |(pid, program)| measure_below(pid, program);
    watched.into_iter().filter_map(sample).take(PROGRAMS_MAX).collect()
}

fn measure_below(
    root: u32,
    RunningProgram { execution, depth, earlier_cpu_ms }: RunningProgram,
) -> Option<ProgramSample> {
    let next = |parents: &[u32]| Vec::from_iter(parents.iter().flat_map(|pid| children(*pid)));
    let guardians = (1..depth).fold(vec![root], |parents, _| next(&parents));
    let mut generation = next(&guardians);
    generation.first()?;

    // The time of a process that has exited is with the parent that reaped it, which may be the guardian.
    let mut ticks: u64 = guardians.iter().filter_map(|pid| cpu_ticks(*pid)).map(|it| it.reaped).sum();
    let mut memory_bytes = 0;
    while !generation.is_empty() {
        ticks +=
            generation.iter().filter_map(|pid| cpu_ticks(*pid)).map(|it| it.own + it.reaped).sum::<u64>();
        memory_bytes += generation.iter().filter_map(|pid| resident_bytes(*pid)).sum::<u64>();
        generation = next(&generation);
    }
    let cpu_ms = (ticks * TICK_MS).saturating_sub(earlier_cpu_ms);
    Some(ProgramSample { execution: execution.to_string(), cpu_ms, memory_bytes })
}
