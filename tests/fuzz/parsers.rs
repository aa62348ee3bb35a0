//! Runs the fuzz target that `FUZZ_TARGET` names. One binary serves all targets because linking takes long.

#![no_main]

use std::path::Path;
use std::sync::LazyLock;
use std::{env, fs};

use escapement::fuzzing::{TARGETS, Target};
use escapement_raft::fuzzing as raft;

const RAFT_TARGETS: [Target; 2] = [
    Target { name: "raft_log", run: raft::log_record, seeds: raft::log_record_seeds },
    Target { name: "raft_snapshot", run: raft::snapshot, seeds: raft::snapshot_seeds },
];

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let all = || TARGETS.iter().chain(&RAFT_TARGETS);
    let name = env::var("FUZZ_TARGET").unwrap_or_default();
    all().find(|target| target.name == name).unwrap_or_else(|| {
        all().for_each(|target| println!("{}", target.name));
        std::process::exit(if name.is_empty() { 0 } else { 2 })
    })
});

fn write_seeds() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(TARGET.name);
    fs::create_dir_all(&corpus).expect("the corpus directory can be created");
    for (number, seed) in (TARGET.seeds)().iter().enumerate() {
        fs::write(corpus.join(format!("seed-{number}")), seed).expect("the corpus is writable");
    }
}

libfuzzer_sys::fuzz_target!(init: write_seeds(), |input: &[u8]| {
    (TARGET.run)(input);
});
