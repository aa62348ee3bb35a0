//! An export whose lines also carry their records as stored, so that the ledger can be computed from it.
//!
//! The JSON of an event leaves out details, and its hash covers the stored bytes. Only those bytes are read back, and the
//! JSON is compared with them, because that is what people read.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use escapement_audit::Archive;
use escapement_audit::json::AuditEvent;
use escapement_base::codec;
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, note};
use escapement_client::table::visible;
use escapement_domain::messages::record::{Record, RecordHeader};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::offline::{Recomputed, choose_tenant};

const HEADER_BYTES_MAX: usize = 1 << 16;
/// The readable fields that every release writes in the same way.
const HEADER_FIELDS: [&str; 5] = ["seq", "at", "actor", "correlation_id", "type"];
const ADVICE: &str = "write the file with `escapement audit export --format jsonl --records`";

/// The parts of a record that its hash covers, in base64.
#[derive(Serialize, Deserialize)]
struct StoredRecord {
    header: String,
    body: String,
}

#[derive(Serialize)]
struct WrittenLine {
    #[serde(flatten)]
    event: AuditEvent,
    record: StoredRecord,
}

#[derive(Deserialize)]
struct ReadLine {
    tenant: String,
    hash: String,
    previous_hash: String,
    record: StoredRecord,
    #[serde(flatten)]
    readable: Value,
}

/// Prints all events of one tenant.
pub(crate) fn write(archive: &Archive, tenant: Option<&str>, screen: &mut Screen<'_>) -> Result<(), Failure> {
    let tenant = choose_tenant(archive, tenant)?;
    let name = archive.name(tenant);
    let mut count = 0_u64;
    for record in archive.log().walk_from(tenant, 1) {
        let record = record.map_err(|error| archive.broken(error))?;
        let stored = StoredRecord {
            header: STANDARD.encode(codec::encode(&record.header.original())),
            body: STANDARD.encode(&record.body),
        };
        let line = WrittenLine { event: AuditEvent::of(&record, &name), record: stored };
        screen.line(&serde_json::to_string(&line).map_err(Failure::stopped)?)?;
        count += 1;
    }
    note(&format!("{count} events"));
    Ok(())
}

impl ReadLine {
    /// Its record, unless that is unreadable or has another hash than the line states.
    fn record(&self) -> Option<Record> {
        let header = STANDARD.decode(&self.record.header).ok()?;
        let header = codec::decode::<RecordHeader, HEADER_BYTES_MAX>("header", &header).ok()?;
        let body = STANDARD.decode(&self.record.body).ok()?;
        let record = Record::reread(header, body.into(), self.previous_hash.parse().ok()?).ok()?;
        (record.hash.to_string() == self.hash).then_some(record)
    }
}

/// An export whose records form a hash chain.
pub(super) struct Export {
    pub(super) ledger: Recomputed,
    /// Fails if a line says something else than its record. The ledger is right even then.
    pub(super) verified: Result<(), Failure>,
}

/// The fields that this release writes for a record, as [`ReadLine::readable`] would have them.
fn readable_fields(record: &Record, tenant: &str) -> serde_json::Result<Value> {
    // Through text, so that both sides round their numbers alike.
    let mut fields: Map<String, Value> =
        serde_json::from_str(&serde_json::to_string(&AuditEvent::of(record, tenant))?)?;
    fields.retain(|name, _| !["tenant", "hash", "previous_hash"].contains(&name.as_str()));
    Ok(fields.into())
}

/// Folds an export, which must begin with its tenant's first event.
pub(super) fn read(path: &Path, tenant: Option<&str>) -> Result<Export, Failure> {
    let unreadable = |error: std::io::Error| Failure::file("read", path, &error);
    let mut ledger = Recomputed::default();
    let mut differing = Vec::new();
    for (number, line) in (1_u64..).zip(BufReader::new(File::open(path).map_err(unreadable)?).lines()) {
        let invalid = |what: &str| Failure::stopped(format!("line {number} of {} {what}", path.display()));
        let line: ReadLine = serde_json::from_str(&line.map_err(unreadable)?)
            .map_err(|_| invalid("is not an event with its record").advise(ADVICE))?;
        let record = line.record().ok_or_else(|| invalid("was changed, or is from a newer release"))?;
        let expected = readable_fields(&record, &line.tenant).map_err(Failure::stopped)?;
        if let Some(field) = HEADER_FIELDS.iter().find(|field| line.readable[field] != expected[field]) {
            return Err(invalid(&format!("was changed: its `{field}` differs from its record")));
        }
        differing.extend((line.readable != expected).then_some(number));
        if tenant.is_some_and(|tenant| tenant != line.tenant) || (number > 1 && ledger.tenant != line.tenant)
        {
            return Err(invalid(&format!("belongs to the tenant {}", visible(&line.tenant))));
        }
        if number == 1 && record.header.sequence > 1 {
            let advice = "use --data or --recompute, which start from the state that replaces pruned events";
            return Err(
                invalid("is not the tenant's first event, so the schedules are unknown").advise(advice)
            );
        }
        ledger.tenant = line.tenant;
        ledger.take(&record)?;
    }
    if ledger.head.sequence == 0 {
        return Err(Failure::stopped(format!("{} has no events", path.display())).advise(ADVICE));
    }

    let verified = differing.first().map_or(Ok(()), |first| {
        let more = if differing.len() == 1 { String::new() } else { format!(", as do {} more", differing.len() - 1) };
        let problem = format!("{} was not verified: line {first} differs from its record{more}", path.display());
        Err(Failure::stopped(problem).advise(
            "the file was edited, or another release wrote it: check it with that release, or export the events again",
        ))
    });
    Ok(Export { ledger, verified })
}
