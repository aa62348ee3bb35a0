//! One tenant's parallel uploads, beside another tenant's schedule and requests.

use std::fs;

use super::{MACHINE, assert_on_time};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{await_count, every_second, executions, noop};
use crate::harness::wait::now_ms;
use crate::uploads::{accepted_in_parallel, tenant_with_quota, used_mebibytes};

const LATE_MS_MAX: i64 = 250;
/// Less than one of the files.
const GROWTH_MIB_MAX: u64 = 60;

/// The most memory that the node has had besides its mapped files, in MiB.
fn peak_memory(cluster: &Cluster) -> u64 {
    let path = format!("/proc/{}/status", cluster.node(1).pid().as_raw_nonzero());
    let status = fs::read_to_string(path).expect("the node runs");
    let kibibytes = |field| {
        let number = status.lines().find_map(|line| line.strip_prefix(field)?.split_whitespace().next());
        number.and_then(|number| number.parse::<u64>().ok()).expect("a size")
    };
    kibibytes("VmHWM:").saturating_sub(kibibytes("RssFile:")) / 1024
}

#[test]
#[ignore = "long"]
fn a_tenant_stays_on_time_while_another_sends_24_uploads_of_which_one_fits_its_quota() {
    let _alone = MACHINE.lock();
    let cluster = Cluster::start(1);
    let quiet = cluster.any().with_token(&cluster.mint("ada", "quiet", &["admin"]));
    let senders = [("sized", true), ("chunked", false)]
        .map(|(tenant, has_length)| (tenant_with_quota(&cluster, tenant, "100MiB"), has_length));
    let task = quiet.create_id(&noop("every second", &every_second()));
    await_count(&quiet, &task, "succeeded", 1);
    let memory_before = peak_memory(&cluster);

    let mut slowest_ms = 0;
    for ((busy, load), has_length) in senders {
        let accepted = std::thread::scope(|threads| {
            let uploads =
                threads.spawn(|| accepted_in_parallel(&vec![busy.clone(); 24], &load, 64, has_length));
            while !uploads.is_finished() {
                let began = now_ms();
                quiet.get(&format!("/api/scheduled-tasks/{task}"));
                slowest_ms = slowest_ms.max(now_ms() - began);
            }
            uploads.join().expect("the uploads have ended")
        });
        assert_eq!((accepted, used_mebibytes(&busy)), (1, 64));
    }

    let growth = peak_memory(&cluster).saturating_sub(memory_before);
    println!("slowest request: {slowest_ms} ms; memory: {growth} MiB more");
    assert!(slowest_ms < LATE_MS_MAX && growth < GROWTH_MIB_MAX);
    await_count(&quiet, &task, "succeeded", executions(&quiet, &task).len() + 1);
    assert_on_time(&quiet, &task, LATE_MS_MAX);
}
