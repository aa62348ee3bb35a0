//! What an attempt leaves in its Job for the next instance of the agent, against a mock of the API server.

use std::sync::Arc;

use escapement_actors::ports::Clock as _;
use escapement_base::timestamp::Span;
use escapement_node::clock::SystemClock;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::ID;
use super::histories::pod;
use super::requests::plain_server;
use crate::kubernetes::attempt::Attempt;
use crate::kubernetes::job::Terms;
use crate::kubernetes::outcome::{Stage, Verdict, outcome};
use crate::kubernetes::status::Status;
use crate::spool::SpoolWriter;

async fn read_request(stream: &mut TcpStream) -> std::io::Result<(String, Vec<u8>)> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await?.into());
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    stream.read_exact(&mut body).await?;
    Ok((head, body))
}

/// Cancels an attempt whose Pod goes from `first` to `last` as it is stopped. Returns what its Job alone says afterwards.
async fn recorded_verdict(first: &str, last: &str) -> Option<Verdict> {
    let (listener, api) = plain_server().await;
    let attempt = Attempt {
        api: api.into(),
        pods: Arc::default(),
        id: ID,
        namespace: "batch".into(),
        terms: Terms {
            started_at: SystemClock.now(),
            timeout: Span::minutes(10),
            result_bytes_max: 4_096,
            ..Default::default()
        },
        status: Default::default(),
        cancelled: Default::default(),
        killed: Default::default(),
        ended: Default::default(),
        forgotten: Default::default(),
        report_wait: Box::new(|_| {}),
    };
    let report = |state: &str| {
        let mut pod = pod(state);
        pod["spec"]["nodeName"] = "node".into();
        attempt.status.send_modify(|status| status.take_pod(&pod, "main"));
    };
    report(first);
    attempt.cancelled.cancel();

    let mut job = Value::Null;
    let serve = async {
        while let Ok((mut stream, _)) = listener.accept().await {
            let Ok((head, body)) = read_request(&mut stream).await else { continue };
            assert!(!head.starts_with("DELETE"), "the cluster does not have the result yet");
            if head.starts_with("PATCH") {
                job = serde_json::from_slice(&body).unwrap();
                report(last);
            }
            let status = if head.contains("/log?") { 404 } else { 200 };
            let _ = stream
                .write_all(format!("HTTP/1.1 {status} X\r\nconnection: close\r\n\r\n{{}}").as_bytes())
                .await;
        }
    };
    let file = tempfile::NamedTempFile::new().unwrap();
    tokio::spawn(attempt.pods.clone().serve(attempt.api.clone(), "batch".into()));
    tokio::select! {
        _ = attempt.run(None, Arc::new(SpoolWriter::create(file.path()).unwrap())) => {}
        () = serve => panic!("the mock has stopped"),
    }

    job["status"] =
        json!({ "conditions": [{ "type": "Failed", "status": "True", "reason": "DeadlineExceeded" }] });
    let mut restarted = Status::default();
    restarted.take_job(&job);
    outcome(&restarted, Stage::PodGone)
}

#[tokio::test]
async fn an_exit_outlives_its_pod_and_the_agent_even_if_it_is_reported_during_the_deletion() {
    for first in ["Failed main=3@20", "Running main=runs", "Pending main=waits"] {
        let verdict = recorded_verdict(first, "Failed main=3@20 deleted=50").await;
        assert!(matches!(&verdict, Some(Verdict::Exited(exit)) if exit.code == 3), "{first}: {verdict:?}");
    }
    let stopped = recorded_verdict("Running main=runs", "Succeeded main=0@51 deleted=50").await;
    assert_eq!(stopped, Some(Verdict::Cancelled));
}
