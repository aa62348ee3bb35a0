//! Uploads under a quota: on several nodes at once, through another shard, and when they break off.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use escapement_domain::messages::record::Hash;
use serde_json::json;

use crate::harness::api::{Api, items};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{manual, noop, with};
use crate::harness::program::run_cli;
use crate::harness::shards::Shards;
use crate::harness::wait::{WAIT_TIMEOUT, until};

const MIB: usize = 1 << 20;

/// An upload whose body is being sent.
struct Sending {
    stream: TcpStream,
    is_chunked: bool,
}

impl Sending {
    fn begin(api: &Api, task: &str, mebibytes: Option<usize>) -> Self {
        let mut stream = TcpStream::connect(api.address).expect("the node runs");
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a timeout");
        let framing = match mebibytes {
            Some(count) => format!("Content-Length: {}", count * MIB),
            None => "Transfer-Encoding: chunked".into(),
        };
        let token = api.token.as_deref().expect("a token");
        let head = format!(
            "POST /api/scheduled-tasks/{task}/files HTTP/1.1\r\nHost: {}\r\nAuthorization: Bearer {token}\r\n{framing}\r\n\r\n",
            api.address
        );
        stream.write_all(head.as_bytes()).expect("sent");
        Self { stream, is_chunked: mebibytes.is_none() }
    }

    fn send(mut self, mebibytes: usize) -> Self {
        let mut piece = vec![b'x'; MIB];
        if self.is_chunked {
            piece = [format!("{MIB:x}\r\n").as_bytes(), &piece, b"\r\n"].concat();
        }
        for _ in 0..mebibytes {
            self.stream.write_all(&piece).expect("sent");
        }
        self
    }

    fn status(mut self) -> u16 {
        if self.is_chunked {
            self.stream.write_all(b"0\r\n\r\n").expect("sent");
        }
        let mut line = String::new();
        BufReader::new(self.stream).read_line(&mut line).expect("a response");
        line.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status")
    }
}

/// Sends one upload through each client at once, and returns how many are accepted. The quota must refuse the others.
pub(crate) fn accepted_in_parallel(apis: &[Api], task: &str, mebibytes: usize, has_length: bool) -> usize {
    let begun =
        Vec::from_iter(apis.iter().map(|api| Sending::begin(api, task, has_length.then_some(mebibytes))));
    let statuses = std::thread::scope(|threads| {
        let sending = begun.into_iter().map(|upload| threads.spawn(move || upload.send(mebibytes).status()));
        Vec::from_iter(Vec::from_iter(sending).into_iter().map(|thread| thread.join().expect("a status")))
    });
    assert!(statuses.iter().all(|status| [201, 422].contains(status)), "{statuses:?}");
    statuses.iter().filter(|status| **status == 201).count()
}

/// Gives a tenant a quota and a task that takes a file. Returns its client and the task.
pub(crate) fn tenant_with_quota(cluster: &Cluster, tenant: &str, quota: &str) -> (Api, String) {
    let api = cluster.any().with_token(&cluster.mint("ada", tenant, &["admin"]));
    let task = with(noop("load", &manual()), json!({ "parameters": { "orders": { "type": "file" } } }));
    let task = api.create_id(&task);
    run_cli(&cluster.any(), &["quota", "put", tenant, "--stored-bytes", quota], None).expect(0);
    (api, task)
}

pub(crate) fn used_mebibytes(api: &Api) -> u64 {
    items(&api.get("/api/quotas"))[0]["used"]["stored_bytes"].as_u64().expect("a size") >> 20
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn uploads_to_several_nodes_share_one_quota() {
    let cluster = Cluster::start_steady();
    for (tenant, has_length) in [("sized", true), ("chunked", false)] {
        let (api, task) = tenant_with_quota(&cluster, tenant, "3MiB");
        let apis = [1, 2, 3]
            .repeat(4)
            .into_iter()
            .map(|node| Api { address: cluster.api(node).address, ..api.clone() });
        let apis = Vec::from_iter(apis);
        assert_eq!(accepted_in_parallel(&apis, &task, 2, has_length), 1, "{tenant}");
        assert_eq!(Vec::from_iter(apis[..3].iter().map(used_mebibytes)), [2, 2, 2], "{tenant}");
    }
}

#[test]
fn an_upload_that_its_client_or_its_node_breaks_off_leaves_no_file_and_no_reservation() {
    let mut cluster = Cluster::start(1);
    let (api, task) = tenant_with_quota(&cluster, "shop", "3MiB");
    let folder = cluster.data(1).join("artifacts");
    let files = || fs::read_dir(&folder).map_or(0, Iterator::count);
    let unfinished = || {
        let upload = Sending::begin(&api, &task, Some(2)).send(1);
        until("its start is on the disk", || files() == 1);
        upload
    };

    let aborted = unfinished();
    assert_eq!(Sending::begin(&api, &task, Some(2)).send(2).status(), 422);
    drop(aborted);
    until("its file is removed", || files() == 0);
    // This one reaches the disk only if the first has no reservation any more.
    let _interrupted = unfinished();

    cluster.kill(1);
    cluster.restart(1);
    cluster.await_ready();
    assert_eq!(files(), 0);
    let api = Api { address: cluster.any().address, ..api.clone() };
    assert_eq!(Sending::begin(&api, &task, Some(2)).send(2).status(), 201);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_large_upload_passes_through_another_shard() {
    let shards = Shards::start(1);
    let (at_home, task) = tenant_with_quota(&shards.east, "shop", "10MiB");
    let api = Api { address: shards.west.any().address, ..at_home.clone() };
    let content = String::from_iter((0..400_000).map(|number| format!("{number}\n")));
    let path = format!("/api/scheduled-tasks/{task}/files");
    for api in [&api, &at_home] {
        let file = api.send("POST", &path, &[], Some(&content)).expect(201);
        assert_eq!(file["sha256"], Hash::of(content.as_bytes()).to_string());
    }
    assert_eq!(accepted_in_parallel(&vec![api; 3], &task, 3, false), 1);
}
