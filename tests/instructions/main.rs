//! Instruction counts of the hot paths, which do not depend on machine load.
//!
//! Each scenario runs under callgrind, which counts the instructions inside [`counted`]. The test fails if a
//! count differs from `benches/instructions.txt` by more than 10 %. After an intended change,
//! `UPDATE_EXPECT=1 cargo test --features slow --test instructions` records the new counts. Skipped if valgrind is not
//! installed.

#![cfg(all(target_os = "linux", target_arch = "x86_64"))]

#[path = "../../benches/domain/world.rs"]
#[allow(dead_code, reason = "shared with the benchmarks")]
mod world;

mod scenarios;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::process::Command;

/// How far a count may be from the recorded one, in percent.
const TOLERANCE: u64 = 10;

/// Runs the measured work. Callgrind selects this function by name.
#[inline(never)]
fn counted<T>(work: impl FnOnce() -> T) -> T {
    std::hint::black_box(work())
}

/// Runs one scenario of this program under callgrind.
fn count(scenario: &str) -> u64 {
    let program = std::env::current_exe().expect("this program");
    let output = Command::new("valgrind")
        .args([
            "--tool=callgrind",
            "--callgrind-out-file=/dev/null",
            "--toggle-collect=instructions::counted*",
        ])
        .arg(program)
        .args(["--exact", "--test-threads=1"])
        .arg(format!("scenarios::{scenario}"))
        .output()
        .expect("valgrind starts");
    let output_text = String::from_utf8_lossy(&output.stderr);
    let counted = output_text.lines().find_map(|line| line.split_once("Collected : ")?.1.trim().parse().ok());
    assert!(output.status.success(), "{scenario}: {output_text}{}", String::from_utf8_lossy(&output.stdout));
    counted
        .filter(|counted| *counted > 0)
        .unwrap_or_else(|| panic!("{scenario}: nothing was counted: {output_text}"))
}

fn recorded(path: &Path) -> BTreeMap<String, u64> {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    lines.map(|(name, count)| (name.to_owned(), count.trim().parse().expect("a count"))).collect()
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn hot_paths_take_as_many_instructions_as_recorded() {
    if Command::new("valgrind").arg("--version").output().is_err() {
        assert!(std::env::var_os("CI").is_none(), "valgrind is required in CI");
        println!("skipped: valgrind is not installed");
        return;
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("benches/instructions.txt");
    let counts = scenarios::ALL.map(|scenario| (scenario, count(scenario)));
    if std::env::var_os("UPDATE_EXPECT").is_some() {
        let mut text = String::new();
        counts.iter().for_each(|(name, count)| writeln!(text, "{name} {count}").expect("memory"));
        std::fs::write(&path, text).expect("written");
        return;
    }
    let recorded = recorded(&path);
    let mut output_text = String::new();
    for (name, count) in counts {
        let before = recorded.get(name).copied().unwrap_or_default();
        let is_near = count.abs_diff(before) * 100 <= before * TOLERANCE;
        if !is_near {
            writeln!(output_text, "{name}: {count} instructions, recorded are {before}").expect("memory");
        }
    }
    assert!(
        output_text.is_empty(),
        "{output_text}If this is intended, run with UPDATE_EXPECT=1 to record the new counts"
    );
}
