//! Bounds the instructions and the memory that worst-case input costs on threads that tenants share.
//!
//! [`check`] runs the calling test again in two child processes: one reports its peak memory, and the other
//! runs under cachegrind, which counts instructions. Neither measurement depends on how busy the machine is.
//! Counting is slow, so it needs `ESCAPEMENT_COUNT_INSTRUCTIONS=1`. A limit on CPU time always catches quadratic work.
//!
//! Budgets are for the unoptimized test build, and leave a margin of 10 % or more. `--nocapture` prints the
//! measurements.

#![cfg(target_os = "linux")]

use std::io::{Read as _, Seek as _, Write as _};
use std::path::Path;
use std::process::Command;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng as _, SeedableRng as _};
use rustix::process::{Resource, Rlimit, setrlimit};

const SEED: u64 = 0x5eed;
/// Set in a child process, to the seconds of processor time after which it is killed. Quadratic work would
/// take hours.
const CHILD: &str = "ESCAPEMENT_COST_SECONDS";
/// Set in a child process whose [steps](step) are counted.
const COUNTS_STEPS: &str = "ESCAPEMENT_COST_STEPS";
/// A child is killed at this much writable memory, before it harms the machine.
const CHILD_BYTES_MAX: u64 = 4 << 30;

/// The maximum cost of a test case.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    /// Of the whole child process. `None` for input that is too large to run under valgrind.
    pub million_instructions: Option<u64>,
    /// Growth of the resident memory at its peak, without mapped files.
    pub mebibytes: u64,
}

impl Budget {
    /// A budget for both instructions and memory.
    #[must_use]
    pub const fn new(million_instructions: u64, mebibytes: u64) -> Self {
        Self { million_instructions: Some(million_instructions), mebibytes }
    }
}

/// Generates the same input on every run.
pub struct Generator(Xoshiro256PlusPlus);

impl Generator {
    /// A number in `0..bound`.
    pub fn below(&mut self, bound: usize) -> usize {
        self.0.next_u32() as usize % bound
    }

    /// Random lowercase letters.
    pub fn word(&mut self, length: usize) -> String {
        (0..length).map(|_| char::from(b'a' + self.below(26) as u8)).collect()
    }

    /// As many items as fit into `bytes`, separated by commas.
    pub fn items(&mut self, bytes: usize, mut item: impl FnMut(&mut Self) -> String) -> String {
        let mut text = item(self);
        loop {
            let next = item(self);
            if text.len() + 1 + next.len() > bytes {
                return text;
            }
            text.extend([",", &next]);
        }
    }
}

/// Asserts that `work` stays within the budget. Generating the input is not counted. Call it once per test.
#[track_caller]
pub fn check(budget: Budget, input: impl FnOnce(&mut Generator) -> String, work: impl FnOnce(&str)) {
    measure(budget, input, work, count_all);
}

/// As [`check`], but the instructions of the budget are for each [`step`] of `work`.
#[track_caller]
pub fn check_steps(budget: Budget, input: impl FnOnce(&mut Generator) -> String, work: impl FnOnce(&str)) {
    measure(budget, input, work, count_costliest_step);
}

/// Marks a part of the work that [`check_steps`] counts by itself.
pub fn step<T>(work: impl FnOnce() -> T) -> T {
    print_count();
    let outcome = work();
    print_count();
    outcome
}

/// Cachegrind prints its count when a process ends, and a fork inherits the count. A directory cannot be executed, so this
/// fork ends at once. Callgrind could count a single function, but is several times slower.
fn print_count() {
    if std::env::var_os(COUNTS_STEPS).is_some() {
        drop(Command::new("/").status());
    }
}

fn cachegrind(program: &Path) -> Command {
    let mut valgrind = Command::new("valgrind");
    valgrind.args(["--tool=cachegrind", "--cache-sim=no", "--cachegrind-out-file=/dev/null", "--vgdb=no"]);
    valgrind.arg(program);
    valgrind
}

fn count_all(program: &Path, test: &str, input: &str) -> u64 {
    number_after(&run_child(cachegrind(program).env(CHILD, "120"), test, input), "refs:")
}

/// Prints each step's count among the child's own messages.
fn count_costliest_step(program: &Path, test: &str, input: &str) -> u64 {
    let report = run_child(cachegrind(program).env(CHILD, "900").env(COUNTS_STEPS, "1"), test, input);
    let mut counts = Vec::new();
    let mut start = None;
    for line in report.lines() {
        if !line.starts_with("==") {
            println!("{line}");
        } else if line.contains("refs:") {
            let count = number_after(line, "refs:");
            match start.take() {
                None => start = Some(count),
                Some(start) => {
                    println!("step: {} million instructions", (count - start) / 1_000_000);
                    counts.push(count - start);
                }
            }
        }
    }
    counts.into_iter().max().expect("cachegrind saw a step")
}

#[track_caller]
fn measure(
    budget: Budget,
    input: impl FnOnce(&mut Generator) -> String,
    work: impl FnOnce(&str),
    count_instructions: fn(&Path, &str, &str) -> u64,
) {
    if let Ok(seconds) = std::env::var(CHILD) {
        return run_as_child(seconds.parse().expect("a number"), work);
    }
    let input = input(&mut Generator(Xoshiro256PlusPlus::seed_from_u64(SEED)));
    let program = std::env::current_exe().expect("the test program");
    let test = std::thread::current().name().expect("a test's thread has its name").to_owned();
    let report = run_child(Command::new(&program).env(CHILD, "30"), &test, &input);
    let mebibytes = number_after(&report, "peak KiB:") / 1024;
    println!("{test}: {} bytes of input, {mebibytes} MiB", input.len());
    assert!(mebibytes <= budget.mebibytes, "{mebibytes} MiB exceed {budget:?}");

    let Some(allowed) = budget.million_instructions else { return };
    if std::env::var_os("ESCAPEMENT_COUNT_INSTRUCTIONS").is_none() {
        return println!("instructions are not counted: ESCAPEMENT_COUNT_INSTRUCTIONS is not set");
    }
    Command::new("valgrind").arg("--version").output().expect("valgrind is installed");
    let millions = count_instructions(&program, &test, &input) / 1_000_000;
    println!("{test}: {millions} million instructions");
    assert!(millions <= allowed, "{millions} million instructions exceed {budget:?}");
}

/// Returns the child's standard error.
#[track_caller]
fn run_child(command: &mut Command, test: &str, input: &str) -> String {
    let mut file = tempfile::tempfile().expect("a temporary file");
    file.write_all(input.as_bytes()).and_then(|()| file.rewind()).expect("the file is writable");
    let output = command
        .args(["--exact", "--include-ignored", "--nocapture", test])
        .stdin(file)
        .output()
        .expect("it starts");
    let report = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        output.status.success(),
        "the case failed, or ran out of time or memory ({}): {report}",
        output.status
    );
    report
}

fn run_as_child(seconds: u64, work: impl FnOnce(&str)) {
    for (resource, limit) in
        [(Resource::Cpu, seconds), (Resource::Data, CHILD_BYTES_MAX), (Resource::Core, 0)]
    {
        setrlimit(resource, Rlimit { current: Some(limit), maximum: Some(limit) })
            .expect("limits can be lowered");
    }
    let mut input = String::new();
    std::io::stdin().read_to_string(&mut input).expect("the input is text");
    let kibibytes = |name| number_after(&std::fs::read_to_string("/proc/self/status").expect("Linux"), name);
    let before = kibibytes("RssAnon:");
    work(&input);
    // How much of the program's own file is resident depends on the page cache, not on the work.
    eprintln!("peak KiB: {}", kibibytes("VmHWM:").saturating_sub(before + kibibytes("RssFile:")));
}

/// The number that follows a label.
#[track_caller]
fn number_after(report: &str, label: &str) -> u64 {
    let number = report.split_once(label).and_then(|(_, rest)| rest.split_whitespace().next());
    let number = number.and_then(|number| number.replace(',', "").parse().ok());
    number.unwrap_or_else(|| panic!("no `{label}` in: {report}"))
}
