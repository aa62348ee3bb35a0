//! The process-wide time zone data, one version at a time.
//!
//! The application supplies the data through [`adopt`], and may supply newer versions while it runs. Until
//! then, and for zones that the data lacks, the crate `chrono-tz` is used. Replicas never compute an instant,
//! so members with different data still agree.
//!
//! Does not contain: locating or reading the files.

use std::borrow::Cow;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use chrono_tz::{TZ_VARIANTS, Tz};

use super::tzif::ZoneFile;
use super::zone::Zone;

/// How many versions one process can adopt, including the first. Old ones are kept because results computed
/// from them may still be in use.
const VERSIONS_MAX: usize = 64;

static VERSIONS: [OnceLock<Version>; VERSIONS_MAX] = [const { OnceLock::new() }; VERSIONS_MAX];
/// The index of the current version.
static PRESENT: AtomicUsize = AtomicUsize::new(0);

/// Zone data of one version.
#[derive(Clone, Debug)]
pub struct ZoneData {
    version: String,
    source: String,
    files: Vec<Option<Cow<'static, [u8]>>>,
    fallback: fn(Tz) -> Option<&'static [u8]>,
}

/// Why time zone data was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ZoneDataError {
    /// A zone's file is invalid.
    #[error("the zone file of {zone} cannot be used: {detail}")]
    File {
        /// The zone.
        zone: &'static str,
        /// A description of the problem.
        detail: &'static str,
    },
    /// The process has adopted too many versions and must be restarted.
    #[error(
        "this process has already loaded {VERSIONS_MAX} versions of the zone data: restart it to load another"
    )]
    TooManyVersions,
}

impl ZoneData {
    /// Empty zone data of a version such as `2026f`. `source` describes its origin for display.
    #[must_use]
    pub fn new(version: impl Into<String>, source: impl Into<String>) -> Self {
        let files = vec![None; TZ_VARIANTS.len()];
        Self { version: version.into(), source: source.into(), files, fallback: |_| None }
    }

    /// Supplies the files of zones that are not inserted. Such a file is read on the zone's first use, so it
    /// must be known to be valid.
    #[must_use]
    pub fn with_fallback(self, fallback: fn(Tz) -> Option<&'static [u8]>) -> Self {
        Self { fallback, ..self }
    }

    /// Adds the compiled file of a zone, replacing any earlier one.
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
        let file = self.files[zone as usize].as_deref().or_else(|| (self.fallback)(zone));
        let file = file.and_then(|file| ZoneFile::read(file).ok());
        file.map_or_else(|| Zone::sample(zone), |file| Zone::of_file(&file))
    }
}

/// Makes this data current.
///
/// # Errors
/// [`ZoneDataError::TooManyVersions`]; the previous version stays current.
pub fn adopt(data: ZoneData) -> Result<(), ZoneDataError> {
    let version = Version::new(data);
    // Another thread may take a free slot first, in which case `set` returns the version.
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

/// The origin of the current zone data, for display.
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

/// Zone data and the tables built from it.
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
