//! Finds unit files as systemd does: search path, templates, drop-ins, masks and `.wants` links.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use escapement_formats::text;

use super::Unit;
use super::settings::{Refusal, Settings};
use super::specifiers::{Manager, UnitName};
use crate::import::{Conversion, Location, SourceFile, file_name};

/// The directories under which systemd looks for `systemd/system` or `systemd/user`, by priority.
const STANDARD_PARENTS: [&str; 5] = ["etc", "run", "usr/local/lib", "usr/lib", "lib"];
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// The units that an import can read.
pub(super) struct UnitFiles<'a> {
    pub(super) manager: Manager,
    /// The timers to import.
    pub(super) timers: BTreeSet<String>,
    /// Units that are already in memory.
    given: &'a [Unit],
    search_path: Vec<PathBuf>,
    /// The links to timers in `.wants` and `.requires` directories, by name.
    links: BTreeMap<String, PathBuf>,
    /// Whether the administrator's `timers.target.wants` was found, which says which timers are enabled.
    has_enablement: bool,
}

impl<'a> UnitFiles<'a> {
    pub(super) fn given(units: &'a [Unit]) -> Self {
        Self {
            manager: Manager::Unknown,
            timers: units.iter().map(|unit| unit.name.clone()).filter(|name| is_timer(name)).collect(),
            given: units,
            search_path: Vec::new(),
            links: BTreeMap::new(),
            has_enablement: false,
        }
    }

    /// Finds the timers of a directory, or one timer and its instances.
    pub(super) fn open(path: &Path, conversion: &mut Conversion) -> io::Result<Self> {
        let only = if fs::metadata(path)?.is_dir() { None } else { Some(file_name(path)) };
        if only.as_deref().is_some_and(|name| !is_timer(name)) {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "expected a directory or a .timer file"));
        }
        let mut directory = if only.is_some() { parent(path) } else { path.to_owned() };
        let mut timers: BTreeSet<String> = match &only {
            Some(name) => BTreeSet::from([name.clone()]),
            None => entries(path)?.into_iter().filter(|name| is_timer(name)).collect(),
        };
        let is_link_directory = has_links(&file_name(&directory));
        if is_link_directory {
            directory = parent(&directory);
        }
        let (manager, search_path) = search_path(&directory);
        let mut links = BTreeMap::new();
        for searched in &search_path {
            for name in listed(searched, conversion).iter().filter(|name| has_links(name)) {
                let wants = searched.join(name);
                for timer in listed(&wants, conversion).into_iter().filter(|name| is_timer(name)) {
                    let is_whole_directory = only.is_none() && !is_link_directory && *searched == directory;
                    let template = UnitName::of(&timer).template();
                    if is_whole_directory || template.is_some_and(|template| timers.contains(&template)) {
                        timers.insert(timer.clone());
                    }
                    links.entry(timer.clone()).or_insert_with(|| wants.join(timer));
                }
            }
        }
        // Packages ship links under `lib` for the few timers that need no enabling.
        let mut local = search_path.iter().filter(|searched| !parent(&parent(searched)).ends_with("lib"));
        let has_enablement = local.any(|searched| searched.join("timers.target.wants").is_dir());
        Ok(Self { manager, timers, given: &[], search_path, links, has_enablement })
    }

    pub(super) fn is_disabled(&self, timer: &str) -> bool {
        self.has_enablement && !self.links.contains_key(timer)
    }

    /// Returns the timer for which this name is only an alias, if that timer is imported too.
    pub(super) fn alias_target(&self, timer: &str) -> Option<(Location, String)> {
        let path = self.find(timer, timer)?;
        let target = file_name(&fs::read_link(&path).ok()?);
        let is_alias =
            target != timer && !UnitName::of(&target).is_template() && self.timers.contains(&target);
        is_alias.then(|| (Location::of_path(&path), target))
    }

    /// Reads a unit with its drop-ins. `timer` is the unit itself or the timer that starts it, and
    /// `wanted_at` is blamed if there is no such unit.
    pub(super) fn load(
        &self,
        name: &str,
        timer: &str,
        wanted_at: &Location,
        conversion: &mut Conversion,
    ) -> Result<Settings, Refusal> {
        let unit = UnitName::of(name);
        let names = || std::iter::once(name.to_owned()).chain(unit.template());
        let given = names().find_map(|name| self.given.iter().find(|unit| unit.name == name));
        let main = match (given, self.find(name, timer)) {
            (Some(unit), _) => SourceFile { path: unit.name.clone(), text: unit.text.clone() },
            (None, Some(path)) => read(&path)?,
            (None, None) => {
                return Err(Refusal { at: wanted_at.clone(), reason: format!("{name} was not found") });
            }
        };
        if main.text.is_empty() {
            return Err(Refusal { at: Location::file(main.path), reason: format!("{name} is masked") });
        }
        Settings::parse(&main, &self.drop_ins(unit, timer)?, conversion)
    }

    /// The place to blame for a timer that cannot be found.
    pub(super) fn origin(&self, timer: &str) -> Location {
        self.links.get(timer).map_or_else(|| Location::file(timer), |link| Location::of_path(link))
    }

    fn find(&self, name: &str, timer: &str) -> Option<PathBuf> {
        let directories = self.directories(timer);
        let names = std::iter::once(name.to_owned()).chain(UnitName::of(name).template());
        let mut paths = names.flat_map(|name| directories.iter().map(move |directory| directory.join(&name)));
        // A dangling link counts, so that it is reported instead of a file with lower priority being used.
        paths.find(|path| path.symlink_metadata().is_ok())
    }

    /// The search path, then the directory that a link to the timer leads to.
    fn directories(&self, timer: &str) -> Vec<PathBuf> {
        let in_search_path = self.search_path.iter().map(|directory| directory.join(timer));
        let mut links = in_search_path.chain(self.links.get(timer).cloned());
        let target = links.find_map(|link| fs::canonicalize(link).ok().filter(|target| target.is_file()));
        self.search_path.iter().cloned().chain(target.as_deref().map(parent)).collect()
    }

    /// Reads the drop-ins in the order of their names. Of several with one name, only the first found counts.
    fn drop_ins(&self, unit: UnitName<'_>, timer: &str) -> Result<Vec<SourceFile>, Refusal> {
        let mut names: Vec<String> = std::iter::once(unit.full.to_owned()).chain(unit.template()).collect();
        let dashes = unit.prefix.rmatch_indices('-').filter(|(dash, _)| *dash > 0);
        names.extend(dashes.map(|(dash, _)| format!("{}.{}", &unit.prefix[..=dash], unit.kind)));
        let directories = self.directories(timer);
        let specific =
            directories.iter().flat_map(|directory| names.iter().map(move |name| (directory, &**name)));
        let general = directories.iter().map(|directory| (directory, unit.kind));
        let mut found = BTreeMap::new();
        for (directory, name) in specific.chain(general) {
            let directory = directory.join(format!("{name}.d"));
            if !directory.is_dir() {
                continue;
            }
            for name in entries(&directory).map_err(|error| unreadable(&directory, &error))? {
                if UnitName::of(&name).kind == "conf" {
                    found.entry(name.clone()).or_insert_with(|| directory.join(name));
                }
            }
        }
        found.values().map(|path| read(path)).collect()
    }
}

/// A standard directory, also one below another root, implies the other standard directories.
fn search_path(directory: &Path) -> (Manager, Vec<PathBuf>) {
    let absolute = fs::canonicalize(directory).unwrap_or_else(|_| directory.to_owned());
    let (manager, suffix) = if absolute.ends_with("systemd/system") {
        (Manager::System, "systemd/system")
    } else if absolute.ends_with("systemd/user") {
        (Manager::User, "systemd/user")
    } else {
        return (Manager::Unknown, vec![directory.to_owned()]);
    };
    let above = parent(&parent(&absolute));
    let standard = STANDARD_PARENTS.iter().find(|standard| above.ends_with(standard));
    let root = standard.and_then(|standard| above.ancestors().nth(standard.split('/').count()));
    let Some(root) = root else { return (manager, vec![directory.to_owned()]) };
    let mut seen = BTreeSet::new();
    let directories = STANDARD_PARENTS.iter().filter_map(|standard| {
        let path = fs::canonicalize(root.join(standard).join(suffix)).ok()?;
        // Notes show the directory as the user wrote it.
        seen.insert(path.clone()).then(|| if path == absolute { directory.to_owned() } else { path })
    });
    (manager, directories.collect())
}

/// Reads a file. A link to `/dev/null` reads as empty, and invalid UTF-8 as replacement characters.
fn read(path: &Path) -> Result<SourceFile, Refusal> {
    let content = || -> io::Result<String> {
        if fs::canonicalize(path)? == Path::new("/dev/null") {
            return Ok(String::new());
        }
        let metadata = fs::metadata(path)?;
        if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
            return Err(io::Error::other("it is not a regular file of at most 1 MiB"));
        }
        let mut bytes = Vec::new();
        fs::File::open(path)?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
        Ok(text::decode_lossy(&bytes).into_owned())
    };
    Ok(SourceFile {
        path: Location::of_path(path).file,
        text: content().map_err(|error| unreadable(path, &error))?,
    })
}

fn unreadable(path: &Path, error: &io::Error) -> Refusal {
    let reason = match fs::read_link(path) {
        Ok(target) => format!("cannot read the link's target {}: {error}", target.display()),
        Err(_) => format!("cannot read it: {error}"),
    };
    Refusal { at: Location::of_path(path), reason }
}

/// The sorted names in a directory, without hidden files, which systemd ignores.
fn entries(directory: &Path) -> io::Result<BTreeSet<String>> {
    let names = fs::read_dir(directory)?.map(|entry| entry.map(|entry| file_name(&entry.path())));
    names.filter(|name| !name.as_ref().is_ok_and(|name| name.starts_with('.'))).collect()
}

fn listed(directory: &Path, conversion: &mut Conversion) -> BTreeSet<String> {
    entries(directory).unwrap_or_else(|error| {
        let Refusal { at, reason } = unreadable(directory, &error);
        conversion.not_converted(&at, reason);
        BTreeSet::new()
    })
}

fn is_timer(name: &str) -> bool {
    UnitName::of(name).kind == "timer"
}

fn has_links(name: &str) -> bool {
    matches!(UnitName::of(name).kind, "wants" | "requires" | "upholds")
}

fn parent(path: &Path) -> PathBuf {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new(".")).to_owned()
}
