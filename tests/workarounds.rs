//! Workarounds for the memory use of dependencies, which an update could disable without a compile error.

use std::process::Command;

/// The lines of `cargo tree` for one package: its version, its path if it is ours, and its features.
fn resolved(package: &str) -> Vec<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--offline", "--locked", "--workspace", "--prefix", "none", "--format", "{p} {f}"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8_lossy(&output.stdout);
    let lines: Vec<String> =
        tree.lines().filter(|line| line.split(' ').next() == Some(package)).map(str::to_owned).collect();
    assert!(!lines.is_empty(), "{package} is no longer a dependency: remove the histogram patch");
    lines
}

/// Cargo only warns when a `[patch]` no longer matches the required version, and builds the original crate.
#[test]
fn raft_log_uses_the_histogram_without_lookup_tables() {
    for line in resolved("base2histogram") {
        assert!(
            line.contains("/histogram)"),
            "the patch does not apply, which costs each node 25 MiB: {line}"
        );
    }
}

#[test]
fn nothing_reads_the_statistics_that_the_patched_histogram_discards() {
    for line in resolved("openraft") {
        assert!(!line.contains("runtime-stats"), "remove the histogram patch to use this feature: {line}");
    }
}

/// sled allocates its histograms once per process, so no other test in this file may open a database.
#[cfg(target_os = "linux")]
#[test]
fn the_unused_histograms_of_sled_are_not_resident() {
    /// Half of what the histograms take when they are filled.
    const GROWTH_KIB_MAX: u64 = 11 * 1024;
    let resident_kib = || -> u64 {
        let status = std::fs::read_to_string("/proc/self/status").expect("the process status");
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).expect("anonymous memory");
        line.trim_end_matches("kB").trim().parse().expect("a number")
    };
    // A huge page would make untouched memory resident. Nodes disable them too.
    nix::sys::prctl::set_thp_disable(true).expect("huge pages are disabled");
    let directory = tempfile::tempdir().expect("a directory");
    let before = resident_kib();
    let database = sled::open(directory.path()).expect("a database");
    database.insert("key", "value").expect("a write");
    let growth = resident_kib().saturating_sub(before);
    assert!(growth < GROWTH_KIB_MAX, "sled took {growth} KiB: is `miri_optimizations` still in effect?");
}
