//! `escapement bench`, on nodes that it starts itself.

use crate::harness::program::escapement;

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn every_call_of_the_calls_benchmark_reaches_its_target() {
    let report = escapement(&["bench", "calls", "--nodes", "3", "--tasks", "50"]).expect(0).json();
    assert_eq!([&report["tasks"], &report["lost"], &report["doubled"]], [50, 0, 0], "{report}");
    assert!(report["per_second"].as_f64().is_some_and(|rate| rate > 0.0), "{report}");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_agents_benchmark_reaches_every_agent_once() {
    let report = escapement(&["bench", "agents", "--clients", "80", "--seconds", "1"]).expect(0).json();
    assert_eq!([&report["clients"], &report["lost"], &report["doubled"]], [80, 0, 0], "{report}");
    assert!(report["per_second"].as_f64().is_some_and(|rate| rate > 0.0), "{report}");
    assert!(report["cpu_percent"].is_number() && report["memory_added_mib"].is_number(), "{report}");
    assert!(escapement(&["bench", "agents", "--clients", "10001"]).expect(2).err.contains("--clients"));
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn every_timer_of_the_timer_calls_benchmark_reaches_its_target() {
    let report = escapement(&["bench", "timer-calls", "--timers", "50"]).expect(0).json();
    assert_eq!([&report["timers"], &report["lost"], &report["doubled"]], [50, 0, 0], "{report}");
    assert!(report["per_second"].as_f64() > Some(0.0), "{report}");
}

#[test]
fn the_timer_sets_benchmark_finds_every_acknowledged_timer() {
    let report = escapement(&["bench", "timer-sets", "--clients", "2", "--seconds", "1"]).expect(0).json();
    assert_eq!([&report["lost"], &report["doubled"]], [0, 0], "{report}");
    assert!(report["timers"].as_u64() > Some(0), "{report}");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_timer_scale_benchmark_finds_every_timer_after_the_restart() {
    let arguments = ["bench", "timer-scale", "--timers", "1100", "--rate", "50", "--seconds", "2"];
    let report = escapement(&arguments).expect(0).json();
    assert_eq!([&report["timers"], &report["lost"], &report["doubled"]], [1_100, 0, 0], "{report}");
    assert!(report["applies"].as_u64() > Some(0), "{report}");
    for field in ["bytes_per_timer", "ready_ms", "max_ms", "snapshots"] {
        assert!(report[field].is_number(), "{field}: {report}");
    }
}

#[test]
#[ignore = "long"]
fn the_tenant_move_benchmark_measures_both_pauses_and_finds_every_call() {
    let line = "bench tenant-move --nodes 3 --tasks 4 --history 20 --kills 1";
    let report = escapement(&Vec::from_iter(line.split(' '))).expect(0).json();
    assert_eq!([&report["lost"], &report["doubled"]], [0, 0], "{report}");
    for field in ["pause_ms", "failover_ms", "source_bystander_ms", "target_bystander_ms"] {
        assert!(report["tenant_move"][field].as_f64() > Some(0.0), "{field}: {report}");
    }
}
