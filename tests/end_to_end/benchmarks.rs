//! `escapement bench`, on nodes that it starts itself.

use crate::harness::program::escapement;

#[test]
fn every_call_of_the_calls_benchmark_reaches_its_target() {
    let report = escapement(&["bench", "calls", "--nodes", "3", "--tasks", "50"]).expect(0).json();
    assert_eq!([&report["tasks"], &report["lost"], &report["doubled"]], [50, 0, 0], "{report}");
    assert!(report["per_second"].as_f64().is_some_and(|rate| rate > 0.0), "{report}");
}

#[test]
fn the_agents_benchmark_reaches_every_agent_once() {
    let report = escapement(&["bench", "agents", "--clients", "80", "--seconds", "1"]).expect(0).json();
    assert_eq!([&report["clients"], &report["lost"], &report["doubled"]], [80, 0, 0], "{report}");
    assert!(report["per_second"].as_f64().is_some_and(|rate| rate > 0.0), "{report}");
    assert!(report["cpu_percent"].is_number() && report["memory_added_mib"].is_number(), "{report}");
    assert!(escapement(&["bench", "agents", "--clients", "10001"]).expect(2).err.contains("--clients"));
}
