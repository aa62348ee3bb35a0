//! The simulator's command line: runs seeds, shows progress, and prints the command to replay a failure.

use std::io::{Write, stdout};
use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind, set_hook, take_hook};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use clap::Parser;
use escapement_simulation::plants::{Plant, Planted};
use escapement_simulation::profile::Profile;
use escapement_simulation::progress::{Progress, Summary};
use escapement_simulation::run::{RunOptions, run};
use escapement_simulation::watchdog::Watchdog;
use tracing_subscriber::EnvFilter;

/// The maximum of `--active`, in seconds: one day.
const ACTIVE_MAX: u64 = 86_400;

/// Simulates a whole cluster under seeded faults in virtual time, and checks its invariants.
#[derive(Debug, Parser)]
#[command(name = "escapement-simulation", version)]
struct Arguments {
    /// The seeds to run: one (7) or an inclusive range (1..1000). Default: 1..100.
    #[arg(long, value_parser = seeds)]
    seeds: Option<RangeInclusive<u64>>,
    /// The fault profile: calm, storm, disk, clock, membership, herd, ahead, partition, damage,
    /// notifications, workflows, agents, offline, timers, shards, upgrade, starts or problems. Default: chosen by
    /// the seed.
    #[arg(long)]
    profile: Option<Profile>,
    /// Lists the profiles.
    #[arg(long)]
    profiles: bool,
    /// Prints every event of the simulation.
    #[arg(long)]
    trace: bool,
    /// Plants a bug. Requires a build with the feature `planted`.
    #[arg(long)]
    plant: Option<Plant>,
    /// Lists the bugs that can be planted.
    #[arg(long)]
    plants: bool,
    /// How many simulated seconds clients and faults are active. Default: 120.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=ACTIVE_MAX))]
    active: Option<u64>,
    /// Runs the regression seeds in failed-seeds.txt.
    #[arg(long, conflicts_with_all = ["seeds", "profile", "active"])]
    failed: bool,
    /// Prints a digest of each seed's trace, which is the same in every process.
    #[arg(long)]
    digests: bool,
}

/// The parameters of one run.
#[derive(Clone, Copy, Debug)]
struct RunSpec {
    seed: u64,
    profile: Profile,
    active: Option<u64>,
}

/// Seeds that once failed, one per line, each with its profile and an optional duration in seconds.
const FAILED: &str = include_str!("../failed-seeds.txt");

fn failed() -> Result<Vec<RunSpec>, String> {
    let lines = FAILED.lines().filter(|line| !line.trim().is_empty() && !line.starts_with('#'));
    let read = |line: &str| {
        let mut words = line.split_whitespace();
        let invalid = |what: &str| format!("failed-seeds.txt: `{line}` {what}");
        let number = |word: &str| word.parse().map_err(|_| invalid("contains an invalid number"));
        let seed = number(words.next().unwrap_or_default())?;
        let profile = words.next().ok_or_else(|| invalid("has no profile"))?.parse()?;
        Ok(RunSpec { seed, profile, active: words.next().map(number).transpose()? })
    };
    lines.map(read).collect()
}

impl Arguments {
    /// The number of requested runs, and the runs.
    fn requested(&self) -> Result<(u64, Box<dyn Iterator<Item = RunSpec>>), String> {
        if self.failed {
            let all = failed()?;
            return Ok((all.len() as u64, Box::new(all.into_iter())));
        }
        let seeds = self.seeds.clone().unwrap_or(1..=100);
        let count = (seeds.end() - seeds.start()).saturating_add(1);
        let profile = self.profile;
        let active = self.active;
        let of = move |seed| profile.unwrap_or_else(|| Profile::of_seed(seed));
        Ok((count, Box::new(seeds.map(move |seed| RunSpec { seed, profile: of(seed), active }))))
    }

    fn replay(&self, requested: RunSpec) -> String {
        let RunSpec { seed, profile, active } = requested;
        let plant = self.plant.map(|plant| format!(" --plant {plant}")).unwrap_or_default();
        let active = active.map(|seconds| format!(" --active {seconds}")).unwrap_or_default();
        let features = if self.plant.is_some() { " --features planted" } else { "" };
        format!(
            "cargo run --release -p escapement-simulation{features} -- --seeds {seed} --profile \
             {profile}{plant}{active} --trace"
        )
    }
}

fn seeds(text: &str) -> Result<RangeInclusive<u64>, String> {
    let number = |part: &str| {
        part.trim_start_matches('=').parse().map_err(|_| format!("`{part}` is not a valid seed"))
    };
    match text.split_once("..") {
        Some((first, last)) => {
            let first = number(first)?;
            let last = number(last)?;
            if first > last {
                return Err(format!("the range from {first} to {last} is empty: put the smaller seed first"));
            }
            Ok(first..=last)
        }
        None => number(text).map(|seed| seed..=seed),
    }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    // The nodes' own logs, for debugging one seed: for example ESCAPEMENT_LOG=openraft=debug.
    let filter = EnvFilter::try_from_env("ESCAPEMENT_LOG").unwrap_or_else(|_| EnvFilter::new("off"));
    tracing_subscriber::fmt().with_env_filter(filter).without_time().init();
    if arguments.plants {
        Plant::ALL.into_iter().for_each(|(name, _)| println!("{name}"));
        return ExitCode::SUCCESS;
    }
    if arguments.profiles {
        Profile::ALL.into_iter().for_each(|profile| println!("{profile}"));
        return ExitCode::SUCCESS;
    }
    let began = now();
    match run_seeds(&arguments) {
        Ok(summary) => {
            // Standard output may be closed. The exit code still gives the result.
            let _ = writeln!(stdout(), "{summary}");
            // Timing goes to standard error, so that standard output is the same for the same seeds.
            let speed = u128::from(summary.world_ms()) / began.elapsed().as_millis().max(1);
            eprintln!("{speed} simulated seconds per second, on one core");
            if summary.passed() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}

/// The real-time limit for one seed. A seed normally takes a second or two, or a minute in an unoptimised
/// build.
const SEED_TIMEOUT: Duration = Duration::from_secs(600);

/// Panics so far, on any thread. A panic in a node's task does not propagate.
static PANICS: AtomicU64 = AtomicU64::new(0);

fn count_panics() {
    let previous_hook = take_hook();
    set_hook(Box::new(move |panic| {
        PANICS.fetch_add(1, Ordering::Relaxed);
        previous_hook(panic);
    }));
}

/// Real time, for the speed report. No simulation reads it.
#[expect(clippy::disallowed_methods, reason = "real time is used only for the speed report")]
fn now() -> Instant {
    Instant::now()
}

fn run_seeds(arguments: &Arguments) -> Result<Summary, String> {
    count_panics();
    let planted = match arguments.plant.map(Planted::with) {
        None => Planted::NOTHING,
        Some(Some(planted)) => planted,
        Some(None) => {
            return Err("this build cannot plant bugs: build it with `--features planted`".into());
        }
    };
    let (count, all) = arguments.requested()?;
    let watchdog = Watchdog::start(SEED_TIMEOUT, |filter| {
        println!("{filter}");
        std::process::exit(1);
    });
    let mut progress = Progress::new(count);
    let mut summary = Summary::default();
    for requested in all {
        let RunSpec { seed, profile, active } = requested;
        let active_ms = active.map(|seconds| seconds * 1_000);
        let order = RunOptions { seed, profile, active_ms, planted, spoken: arguments.trace };
        let replay = arguments.replay(requested);
        watchdog.begin(&format!("seed {seed} ({profile}) hangs; replay: {replay}"));
        let before = PANICS.load(Ordering::Relaxed);
        let result = catch_unwind(AssertUnwindSafe(|| run(order)));
        watchdog.end();
        let verdict = match result {
            Ok(verdict) if PANICS.load(Ordering::Relaxed) == before => verdict,
            _ => {
                summary.add_panic();
                progress.line(&format!("seed {seed} ({profile}) panicked, see above; replay: {replay}"));
                progress.step(summary.failed);
                continue;
            }
        };
        let verdict = verdict.map_err(|error| format!("cannot run seed {seed}: {error}"))?;
        summary.add(&verdict);
        if let Some(first) = verdict.violations.first() {
            let more = verdict.violations.len() - 1;
            progress.line(&format!("seed {seed} ({profile}) {first} (and {more} more); replay: {replay}"));
            // The cause of a failed move is often not its first symptom.
            if arguments.trace || profile == Profile::Shards {
                verdict.violations.iter().for_each(|violation| progress.line(&violation.to_string()));
            }
        } else if !verdict.shortfalls.is_empty() {
            let why = verdict.shortfalls.join(", ");
            progress.line(&format!("seed {seed} ({profile}) is inconclusive: {why}; replay: {replay}"));
        }
        if arguments.trace || arguments.digests {
            progress.line(&format!("seed {seed} ({profile}): trace {}", verdict.trace));
        }
        progress.step(summary.failed);
    }
    progress.finish();
    Ok(summary)
}
