//! Pins the bytes of every openraft type that is sent to a peer or stored.
//!
//! bincode is positional, so a field or variant that openraft adds or moves compiles, and then breaks a
//! rolling upgrade or a data directory. The expected bytes are the output of openraft 0.10.0-alpha.37's own
//! types. Never update them: give the type a copy with the released layout, as `wire` does.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use bytes::Bytes;
use openraft::raft::TransferLeaderError;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::{self, Record};
use crate::consensus::{
    AppendRequest, Commands, Entry, LeaderId, LogId, Membership, Payload, SnapshotMeta, SnapshotResponse,
    StoredMembership, TransferRequest, Vote, VoteResponse,
};
use crate::integrity::Position;
use crate::member::Member;
use crate::snapshot::Head;
use crate::wire::{AppendResponse, Request, Response, VoteRequest};

// All numbers differ, so that swapped fields change the bytes.
const VOTE: Vote = Vote { leader_id: LeaderId { term: 7, node_id: 2 }, committed: true };
const CANDIDACY: Vote = Vote { leader_id: LeaderId { term: 8, node_id: 3 }, committed: false };

fn log_id(index: u64) -> LogId {
    LogId { leader_id: LeaderId { term: 6, node_id: 1 }, index }
}

/// A joint membership with a learner.
fn membership() -> Membership {
    let member = |node: u64| Member { api: "a".into(), peer: "p".into(), disk: u128::from(node) + 16 };
    let voters = vec![BTreeSet::from([1]), BTreeSet::from([1, 2])];
    Membership::new(voters, BTreeMap::from([1, 2, 3].map(|node| (node, member(node))))).unwrap()
}

fn commands() -> Payload {
    Payload::Normal(Commands(vec![Bytes::from_static(b"run"), Bytes::new()]))
}

/// Checks both directions: the value is written as these bytes, and the bytes are read as this value.
#[track_caller]
fn check<T: Serialize + DeserializeOwned + Debug>(record: Record, value: &T, released: &str) {
    let bytes = codec::encode(record, value).unwrap();
    let written: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(written, released.replace(' ', ""), "{value:?}");
    let read: T = codec::decode(record, &bytes).unwrap();
    assert_eq!(format!("{read:?}"), format!("{value:?}"));
}

#[test]
fn votes_keep_their_released_layout() {
    let request =
        |last_log_id, leadership_transfer| VoteRequest { vote: CANDIDACY, last_log_id, leadership_transfer };
    check(Record::Frame, &Request::Vote(request(Some(log_id(9)), false)), "01 01 080300 01060109 00");
    check(Record::Frame, &Request::Vote(request(Some(log_id(9)), true)), "01 01 080300 01060109 01");
    check(Record::Frame, &Request::PreVote(request(None, false)), "01 02 080300 00 00");
    let granted = VoteResponse::new(CANDIDACY, Some(log_id(9)), true);
    check(Record::Frame, &Response::Vote(granted), "01 01 080300 01 01060109");
    check(Record::Frame, &Response::Vote(VoteResponse::new(VOTE, None, false)), "01 01 070201 00 00");
}

#[test]
fn appends_keep_their_released_layout() {
    let request = AppendRequest {
        vote: VOTE,
        prev_log_id: Some(log_id(9)),
        entries: vec![
            Entry { log_id: log_id(10), payload: Payload::Blank },
            Entry { log_id: log_id(11), payload: commands() },
        ],
        leader_commit: Some(log_id(5)),
    };
    let released = "01 00 070201 01060109 02 06010a00 06010b01020372756e00 01060105";
    check(Record::Frame, &Request::Append(request), released);
    for (response, released) in [
        (AppendResponse::Success, "01 00 00"),
        (AppendResponse::PartialSuccess(Some(log_id(300))), "01 00 01 010601fb2c01"),
        (AppendResponse::Conflict, "01 00 02"),
        (AppendResponse::HigherVote(CANDIDACY), "01 00 03 080300"),
    ] {
        check(Record::Frame, &Response::Append(response), released);
    }
}

#[test]
fn leadership_transfers_keep_their_released_layout() {
    let request = TransferRequest::new(VOTE, 3, Some(log_id(9)));
    check(Record::Frame, &Request::Transfer(request), "01 03 070201 03 01060109");
    let vote_changed = TransferLeaderError::VoteChanged { expected: VOTE, actual: CANDIDACY };
    let not_flushed = TransferLeaderError::LogNotFlushed { expected: Some(log_id(9)), actual: None };
    check(Record::Frame, &Response::Transfer(Ok(())), "01 02 00");
    check(Record::Frame, &Response::Transfer(Err(vote_changed)), "01 02 01 00 070201 080300");
    check(Record::Frame, &Response::Transfer(Err(not_flushed)), "01 02 01 01 01060109 00");
}

#[test]
fn snapshots_keep_their_released_layout() {
    check(Record::Frame, &Request::SnapshotInstall { transfer: 5, vote: VOTE }, "01 06 05 070201");
    check(Record::Frame, &Response::SnapshotInstalled(SnapshotResponse::new(VOTE)), "01 04 070201");
    let last_membership = StoredMembership::new(Some(log_id(4)), membership());
    let meta = SnapshotMeta { last_log_id: Some(log_id(9)), last_membership };
    // The last byte of `meta` is an empty snapshot ID, which openraft writes and ignores.
    let released = "01 01060109 01060104 020101020102 03 010161017011 020161017012 030161017013 00 010111";
    check(Record::Snapshot, &Head { meta, disks: BTreeMap::from([(1, 17)]) }, released);
    check(Record::Snapshot, &Head::default(), "01 00 00 00 00 00 00");
}

#[test]
fn log_entries_and_notes_keep_their_released_layout() {
    check(Record::Entry, &Payload::Blank, "01 00");
    check(Record::Entry, &commands(), "01 01 02 0372756e 00");
    let released = "01 02 020101020102 03 010161017011 020161017012 030161017013";
    check(Record::Entry, &Payload::Membership(membership()), released);
    check(Record::Note, &Position { vote: Some(VOTE), last: Some(log_id(9)) }, "01 01070201 01060109");
}
