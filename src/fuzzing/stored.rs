//! Fuzz targets for event blocks, event and output files, snapshots and backups.
//!
//! A mutated file rarely passes its checksum. Each input is therefore parsed twice: as it is, and as a list
//! of payloads around which the target writes valid lengths, checksums and hashes.

#[path = "../../benches/domain/world.rs"]
#[allow(dead_code, reason = "shared with the benchmarks")]
mod world;

use std::io::Write as _;
use std::sync::Arc;

use escapement_audit::backup::{Backup, Manifest};
use escapement_base::codec;
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::command::Command;
use escapement_domain::messages::record::{Hash, Record, digest_of, link_encoded, version_of};
use escapement_domain::state::ClusterState;
use escapement_history::event_log::{EventLog, pack, unpack};
use escapement_history::output::{CapturedOutput, LineStream, OutputLine};
use escapement_history::ports::Files;
use escapement_store::{MemoryFiles, MemoryStorage};

use self::world::World;

const TENANT: TenantId = TenantId(1);
/// Separates payloads. Unlike a length prefix it stays valid when the fuzzer inserts bytes.
const SEPARATOR: &[u8] = b"\xfe\xed\xfa\xce";

fn split(mut input: &[u8]) -> Vec<&[u8]> {
    let mut payloads = Vec::new();
    while let Some(end) = input.windows(SEPARATOR.len()).position(|window| window == SEPARATOR) {
        payloads.push(&input[..end]);
        input = &input[end + SEPARATOR.len()..];
    }
    payloads.push(input);
    payloads
}

fn length(bytes: &[u8]) -> [u8; 4] {
    u32::try_from(bytes.len()).expect("inputs are short").to_be_bytes()
}

/// A replica with one running and one queued execution, and the records that led to it.
fn history() -> (World, Vec<Record>) {
    let mut world = World::empty();
    let join = world.join(1);
    let create = world.create(0, 2);
    let mut records = [world.apply(&join), world.apply(&create)].concat();
    world.now += 1_000;
    let fire = world.fire(0, 2);
    records.extend(world.apply(&fire));
    (world, records)
}

fn records_of(tenant: TenantId) -> Vec<Record> {
    history().1.into_iter().filter(|record| record.header.tenant == tenant).collect()
}

fn encoded_header(record: &Record) -> Vec<u8> {
    let mut header = Vec::new();
    codec::encode_into(version_of(&record.body), &record.header, &mut header);
    header
}

/// The payloads are headers and bodies in turn.
pub(super) fn event_block(input: &[u8]) -> bool {
    let mut hash = Hash::default();
    let mut block = [[1].as_slice(), &hash.0].concat();
    for [header, body] in split(input).as_chunks().0 {
        hash = link_encoded(version_of(body), header, digest_of(body), hash);
        block.extend([&length(header)[..], header, &length(body), body, &hash.0].concat());
    }
    [input, &block]
        .map(|block| unpack(TENANT, 1, block).is_ok_and(|records| !records.is_empty()))
        .contains(&true)
}

pub(super) fn event_block_seeds() -> Vec<Vec<u8>> {
    let records = records_of(TENANT);
    let payloads = records.iter().flat_map(|record| [encoded_header(record), record.body.to_vec()]);
    vec![payloads.collect::<Vec<_>>().join(SEPARATOR), pack(&records).remove(0).1]
}

/// Writes a frame for each payload, whose first 24 bytes are the three numbers of the frame.
fn framed(input: &[u8]) -> Vec<u8> {
    let mut file = Vec::new();
    for (numbers, payload) in split(input).iter().filter_map(|payload| payload.split_at_checked(24)) {
        let head = [&[1], numbers, &length(payload), &crc32c::crc32c(payload).to_be_bytes()].concat();
        file.extend([&head[..], &crc32c::crc32c(&head).to_be_bytes(), payload].concat());
    }
    file
}

fn frame_seed(first: u64, last: u64, payload: &[u8]) -> Vec<u8> {
    [[first, first, last].map(u64::to_be_bytes).as_flattened(), payload].concat()
}

/// An uncompressed part.
fn part(bytes: &[u8]) -> Vec<u8> {
    [&[0; 5][..], &length(bytes), &length(bytes), bytes].concat()
}

fn compressed_part(bytes: &[u8]) -> Vec<u8> {
    let compressed = lz4_flex::block::compress(bytes);
    [&[1, 0, 0, 0, 0][..], &length(bytes), &length(&compressed), &compressed].concat()
}

fn one_file(name: &str, bytes: &[u8]) -> Arc<dyn Files> {
    let files = MemoryFiles::default();
    files.append(name, 0, bytes).expect("memory is writable");
    Arc::new(files)
}

/// The input is a tail or an open segment of the event log.
pub(super) fn event_files(input: &[u8]) -> bool {
    let verifies = |kind: &str, bytes: &[u8]| {
        let Ok(log) = EventLog::open(one_file(&format!("events/0-1-{:020}.{kind}", 1), bytes)) else {
            return false;
        };
        log.record(TENANT, 2).is_ok() & log.verify(TENANT, None).is_ok_and(|head| head.sequence > 0)
    };
    let framed = framed(input);
    verifies("open", input) | verifies("open", &framed) | verifies("tail", &framed)
}

pub(super) fn event_files_seeds() -> Vec<Vec<u8>> {
    let records = &records_of(TENANT)[..2];
    let block = pack(records).remove(0).1;
    let mut digests = Vec::new();
    let mut headers = Vec::new();
    let mut bodies = Vec::new();
    for record in records {
        let header = encoded_header(record);
        let body = &record.body;
        digests.extend([&digest_of(body).0[..], &record.hash.0[..4]].concat());
        headers.extend([&length(&header)[..], &length(body), &[version_of(body)], &header].concat());
        bodies.extend_from_slice(body);
    }
    let proof = [&Hash::default().0[..], &2_u32.to_be_bytes(), &digests, &headers].concat();
    let in_two_parts = [vec![1], part(&proof), part(&bodies)].concat();
    let verbatim = [vec![0], compressed_part(&block)].concat();
    let mut seeds = [block, in_two_parts, verbatim].map(|payload| frame_seed(1, 2, &payload)).to_vec();
    seeds.push(framed(&seeds[1]));
    seeds
}

pub(super) fn output_pack(input: &[u8]) -> bool {
    let has_lines = |bytes: &[u8]| {
        let files = one_file(&format!("output/{:015}.open", 1), bytes);
        let output = CapturedOutput::open(Arc::new(MemoryStorage::new()), files);
        let page = output.and_then(|output| output.read(ExecutionId(7), None, None, 100));
        page.is_ok_and(|page| !page.lines.is_empty())
    };
    has_lines(input) | has_lines(&framed(input))
}

pub(super) fn output_pack_seeds() -> Vec<Vec<u8>> {
    let line = OutputLine { attempt: 1, at: Timestamp(5), stream: LineStream::Stdout, text: "ab".repeat(9) };
    let packs = codec::encode(&vec![((ExecutionId(7), 1_u32, 0_u32), vec![line.clone(), line])]);
    [part(&packs), compressed_part(&packs)].map(|payload| frame_seed(0, 0, &payload)).to_vec()
}

/// The payloads are the parts of a snapshot. A single payload is tried as a command, too.
pub(super) fn snapshot(input: &[u8]) -> bool {
    let with_length = |part: &&[u8]| [&(part.len() as u64).to_be_bytes(), *part].concat();
    let stream: Vec<u8> = split(input).iter().flat_map(with_length).collect();
    let restores =
        |mut bytes: &[u8]| ClusterState::restore(&mut bytes).map(|state| state.state_hash()).is_ok();
    restores(input) | restores(&stream) | Command::decode(input).is_ok()
}

fn snapshot_of(world: &World) -> Vec<u8> {
    let mut stream = Vec::new();
    world.state.freeze().write_to(&mut stream).expect("memory is writable");
    stream
}

pub(super) fn snapshot_seeds() -> Vec<Vec<u8>> {
    let (mut world, _) = history();
    let stream = snapshot_of(&world);
    let mut parts = Vec::new();
    let mut rest = stream.as_slice();
    while let Some((length, behind)) = rest.split_first_chunk() {
        let (part, behind) = behind.split_at(u64::from_be_bytes(*length) as usize);
        parts.push(part);
        rest = behind;
    }
    vec![parts.join(SEPARATOR), world.create(2, 1).encode(), world.report(1).encode()]
}

/// The payloads are the sections of a backup, each with its kind as the first byte.
pub(super) fn backup(input: &[u8]) -> bool {
    let mut framed = b"ESCBACKUP\x01".to_vec();
    let mut checksum = crc32c::crc32c(&framed);
    for (kind, content) in split(input).iter().filter_map(|section| section.split_first()) {
        let section = [&[*kind][..], &length(content), content].concat();
        checksum = crc32c::crc32c_append(checksum, &section);
        framed.extend([&section[..], &checksum.to_be_bytes()].concat());
    }
    let verifies = |bytes: &[u8]| {
        let mut file = tempfile::NamedTempFile::new().expect("a temporary file");
        file.write_all(bytes).expect("the file is writable");
        Backup::open(file.path()).and_then(|backup| backup.verify(&mut |_, _| {})).is_ok()
    };
    verifies(input) | verifies(&framed)
}

pub(super) fn backup_seeds() -> Vec<Vec<u8>> {
    let at = Timestamp(5);
    let manifest = Manifest { release: "0".into(), cluster: "a".into(), log_index: 3, at, taken_at: at };
    let mut sections = vec![
        [&[1], manifest.to_json().to_string().as_bytes()].concat(),
        [vec![2], snapshot_of(&history().0)].concat(),
    ];
    for tenant in [TenantId::CLUSTER, TENANT] {
        for (first, block) in pack(&records_of(tenant)) {
            sections.push([&[3][..], &tenant.0.to_be_bytes(), &first.to_be_bytes(), &block].concat());
        }
    }
    sections.push(vec![4]);
    vec![sections.join(SEPARATOR)]
}
