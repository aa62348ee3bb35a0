//! For tests only: pins the bytes of every variant of the stored types, in every format.
//!
//! [`check`] makes up a value with each variant, encodes and decodes it in each format, and compares the checksums with a
//! file. A line has a variant, and a checksum for each format in which that value's bytes change. Further lines list
//! the fields of each struct, because bytes cannot show that two fields of one type have changed places.
//!
//! Invariant: `UPDATE_EXPECT=1` accepts new names and new checksums, but never the loss of a checksum.

mod generator;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::path::Path;

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};

use self::generator::{Generator, Step};

thread_local! {
    /// Only a codec can choose the format, and it passes no context to the type that it decodes.
    static GENERATOR: RefCell<Generator> = RefCell::default();
}

/// Decodes from no bytes, as a value that is made up.
#[derive(Debug)]
pub struct MadeUp<T>(pub T);

impl<'de, T: DeserializeOwned> Deserialize<'de> for MadeUp<T> {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        GENERATOR.with_borrow_mut(|generator| T::deserialize(generator)).map(Self).map_err(D::Error::custom)
    }
}

/// A type that is stored by itself. [`pin!`] declares it.
#[derive(Debug)]
pub struct Root {
    /// The type's name.
    pub name: &'static str,
    /// Makes up a value in a format, and returns its encoding in that or a newer one, after a round trip.
    pub encode: fn(u8) -> Result<Vec<u8>, String>,
}

/// Declares a test that pins these types in `tests/pins/FILE.txt`. The domain's module `codec` must be in scope.
#[macro_export]
macro_rules! pin {
    ($file:literal: $($type:ty),* $(,)?) => {
        #[test]
        fn stored_bytes_are_pinned() {
            let roots = [$($crate::Root {
                name: stringify!($type),
                encode: |format| {
                    let made_up = codec::decode_body::<$crate::MadeUp<$type>, 0>("value", format, &[]);
                    let bytes = codec::encode_since(format, &made_up.map_err(|error| error.to_string())?.0);
                    let read = codec::decode::<$type, { usize::MAX }>(stringify!($type), &bytes);
                    assert_eq!(read.map(|value| codec::encode_since(format, &value)).as_ref(), Ok(&bytes));
                    Ok(bytes)
                },
            }),*];
            $crate::check($file, &roots, codec::OLDEST..=codec::VERSION);
        }
    };
}

/// A value with one variant, or a root with the first variant of each enum.
struct Sample<'a> {
    root: &'a Root,
    /// It ends with that variant.
    path: Vec<Step>,
    label: String,
    /// Each format in which its bytes change, and their checksum.
    checksums: Vec<(u8, u32)>,
    /// Why the latest format cannot hold it.
    error: String,
}

impl Sample<'_> {
    /// Returns the generator's trace if the format can hold the value.
    fn encode(&mut self, format: u8) -> Option<Generator> {
        GENERATOR.set(Generator::new(&self.path));
        let encoded = (self.root.encode)(format);
        let trace = GENERATOR.take();
        let checksum = match encoded {
            Ok(bytes) if bytes[0] == format => crc32c::crc32c(&bytes[1..]),
            other => {
                self.error = other.err().unwrap_or_default();
                return None;
            }
        };

        if self.checksums.last().is_none_or(|last| last.1 != checksum) {
            self.checksums.push((format, checksum));
        }
        if let Some((identity, index)) = self.path.last() {
            let is_own =
                |it: &&generator::Choice| it.identity == *identity && it.depth == self.path.len() - 1;
            let choice = trace.choices.iter().find(is_own).expect("the path leads to the enum");
            let fields = if choice.fields.is_empty() { String::new() } else { braced(choice.fields) };
            self.label = format!("{}::{}{fields}", choice.name, choice.variants[*index as usize]);
        }
        Some(trace)
    }
}

fn braced(fields: &[&str]) -> String {
    format!(" {{{}}}", fields.join(" "))
}

/// The content of the file. Older formats come first, so that a new variant never changes the sample of an old one.
fn describe(roots: &[Root], formats: RangeInclusive<u8>) -> String {
    let new_sample =
        |root, path, label| Sample { root, path, label, checksums: Vec::new(), error: String::new() };
    let mut samples =
        Vec::from_iter(roots.iter().map(|root| new_sample(root, Vec::new(), root.name.to_owned())));
    let mut known_enums = BTreeSet::new();
    let mut lines = BTreeSet::new();
    for format in formats {
        let mut waiting = VecDeque::from(std::mem::take(&mut samples));
        while let Some(mut sample) = waiting.pop_front() {
            let trace = sample.encode(format).unwrap_or_default();
            lines.extend(trace.structs.iter().map(|(name, fields)| format!("{name}{}", braced(fields))));
            for choice in &trace.choices {
                if !known_enums.insert(choice.identity.clone()) {
                    continue;
                }
                for (index, variant) in (0..).zip(choice.variants) {
                    let path = [&sample.path[..choice.depth], &[(choice.identity.clone(), index)]].concat();
                    waiting.push_back(new_sample(sample.root, path, format!("{}::{variant}", choice.name)));
                }
            }
            samples.push(sample);
        }
    }

    let mut failures = Vec::new();
    for Sample { label, checksums, error, .. } in samples {
        if checksums.is_empty() {
            failures.push(format!("{label}: {error}"));
        }
        let checksums = checksums.iter().map(|(format, checksum)| format!(" {format}:{checksum:08x}"));
        lines.insert(format!("{label} ={}", String::from_iter(checksums)));
    }
    assert!(failures.is_empty(), "no value could be made up for:\n{}", failures.join("\n"));
    String::from_iter(lines.into_iter().map(|line| line + "\n"))
}

/// The variant of each checksum.
fn checksums(text: &str) -> BTreeMap<&str, &str> {
    let lines = text.lines().filter_map(|line| line.split_once(" = "));
    lines.flat_map(|(label, all)| all.split(' ').map(move |checksum| (checksum, label))).collect()
}

/// Compares the types with `tests/pins/FILE.txt`.
///
/// # Panics
/// If they differ.
pub fn check(file: &str, roots: &[Root], formats: RangeInclusive<u8>) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("{file}.txt"));
    let pinned = std::fs::read_to_string(&path).unwrap_or_default();
    let found = describe(roots, formats);

    let mut lost = checksums(&pinned);
    for checksum in checksums(&found).keys() {
        lost.remove(checksum);
    }
    assert!(lost.is_empty(), "the stored bytes of these have changed: {lost:#?}");

    if std::env::var_os("UPDATE_EXPECT").is_some() {
        return std::fs::write(path, found).expect("the file is writable");
    }
    assert!(
        found == pinned,
        "run this test with UPDATE_EXPECT=1, and review the changes of {}",
        path.display()
    );
}
