//! Reads the file of `--script`.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use escapement_client::failure::Failure;
use escapement_formats::text;

/// The API's size limit for one request body. The node enforces the lower limit of a script.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Whether a path names standard input.
pub(crate) fn is_standard_input(file: &Path) -> bool {
    ["-", "/dev/stdin", "/dev/fd/0"].iter().any(|name| file == Path::new(name))
}

/// Reads a script from a file, or from standard input for `-`.
///
/// # Errors
/// [`Failure`] if it cannot be read, or is blank and would succeed without doing anything.
pub(crate) fn read_script(file: &Path) -> Result<String, Failure> {
    let name = if is_standard_input(file) { Path::new("standard input") } else { file };
    let unreadable = |error| Failure::file("read", name, &error);
    let invalid = |why: &str| Failure::stopped(format!("--script: {} {why}", name.display()));

    let source: Box<dyn Read> = if is_standard_input(file) {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(file).map_err(unreadable)?)
    };
    let mut bytes = Vec::new();
    source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(unreadable)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(invalid("is larger than the 1 MiB that the API accepts"));
    }

    // A shell would take the carriage returns of a Windows editor for a part of each command.
    let script = text::decode(&bytes).map_err(unreadable)?.replace("\r\n", "\n");
    if script.trim().is_empty() { Err(invalid("is empty")) } else { Ok(script) }
}
