//! The zone data by which instants are computed: one version at a time, for everything that this program computes.
//!
//! The program hands them in as a value ([`adopt`]); until it does they are those of the crate `chrono-tz`, which also knows the
//! zones that the value lacks. Newer ones may follow while it runs. Absent on purpose: finding and reading them. Replicas never
//! compute an instant, so members whose data differ agree all the same.

use std::borrow::Cow;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use chrono_tz::{TZ_VARIANTS, Tz};

use super::tzif::ZoneFile;
use super::zone::Zone;

/// Versions that one process can adopt, the first included: what was computed by an older one may still be in use.
const VERSIONS_MAX: usize = 64;

static VERSIONS: [OnceLock<Version>; VERSIONS_MAX] = [const { OnceLock::new() }; VERSIONS_MAX];
/// The place of the one that holds.
static PRESENT: AtomicUsize = AtomicUsize::new(0);

/// Zone data of one version.
#[derive(Clone, Debug)]
pub struct ZoneData {
    version: String,
    source: String,
    files: Vec<Option<Cow<'static, [u8]>>>,
}

/// Why zone data were not taken.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ZoneDataError {
    /// A zone's file is none, or damaged.
    #[error("the zone file of {zone} cannot be used: {detail}")]
    File {
        /// The zone.
        zone: &'static str,
        /// What is wrong.
        detail: &'static str,
    },
    /// Too many versions came while the program ran: start it again.
    #[error(
        "this program has taken {VERSIONS_MAX} versions of the zone data: start it again for another one"
    )]
    TooManyVersions,
}

impl ZoneData {
    /// Zone data without a zone, of a version such as `2026f`; `source` says for people where they are from.
    #[must_use]
    pub fn new(version: impl Into<String>, source: impl Into<String>) -> Self {
        Self { version: version.into(), source: source.into(), files: vec![None; TZ_VARIANTS.len()] }
    }

    /// Takes the compiled file of a zone, in the place of what was there.
    ///
    /// # Errors
    /// [`ZoneDataError::File`].
    pub fn insert(&mut self, zone: Tz, file: Cow<'static, [u8]>) -> Result<(), ZoneDataError> {
        ZoneFile::read(&file).map_err(|detail| ZoneDataError::File { zone: zone.name(), detail })?;
        self.files[zone as usize] = Some(file);
        Ok(())
    }

    /// Builds the table of a zone.
    pub(super) fn table(&self, zone: Tz) -> Zone {
        let file = self.files[zone as usize].as_deref().and_then(|file| ZoneFile::read(file).ok());
        file.map_or_else(|| Zone::sample(zone), |file| Zone::of_file(&file))
    }
}

/// Computes by this data from here on.
///
/// # Errors
/// [`ZoneDataError::TooManyVersions`]; the version before goes on holding.
pub fn adopt(data: ZoneData) -> Result<(), ZoneDataError> {
    let version = Version::new(data);
    // A place that is free may be taken by another thread meanwhile; the version comes back then.
    let mut version = Some(version);
    for (place, free) in VERSIONS.iter().enumerate().skip(1) {
        let Some(wanted) = version.take() else { break };
        match free.set(wanted) {
            Ok(()) => {
                PRESENT.fetch_max(place, Ordering::Release);
                return Ok(());
            }
            Err(back) => version = Some(back),
        }
    }
    Err(ZoneDataError::TooManyVersions)
}

/// The version of the zone data by which this program computes instants now, such as `2026f`.
#[must_use]
pub fn zone_data_version() -> &'static str {
    &present().data.version
}

/// Where they are from, for people.
#[must_use]
pub fn zone_data_source() -> &'static str {
    &present().data.source
}

/// The table of a zone, made on its first use.
pub(super) fn table(zone: Tz) -> &'static Zone {
    let present = present();
    present.tables[zone as usize].get_or_init(|| present.data.table(zone))
}

fn present() -> &'static Version {
    let built_in = || Version::new(ZoneData::new(chrono_tz::IANA_TZDB_VERSION, "the program"));
    VERSIONS[PRESENT.load(Ordering::Acquire)].get_or_init(built_in)
}

/// Zone data, and the tables that were made of them.
#[derive(Debug)]
struct Version {
    data: ZoneData,
    tables: Vec<OnceLock<Zone>>,
}

impl Version {
    fn new(data: ZoneData) -> Self {
        Self { data, tables: TZ_VARIANTS.iter().map(|_| OnceLock::new()).collect() }
    }
}
