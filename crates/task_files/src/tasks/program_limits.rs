//! Validates a program's resource limits.

use std::ops::RangeInclusive;

use escapement_base::limits::SPAN_MAX;
use escapement_base::timestamp::Span;
use escapement_domain::tasks::action::ProcessLimits;
use escapement_formats::json::{Field, PerMille, Shape, ValidationErrors, read, request_body};
use utoipa::ToSchema;

const KIB: u64 = 1024;
const MIB: u64 = 1024 * KIB;
/// Size units, for input and output.
const UNITS: [(&str, u64); 4] = [("TiB", MIB * MIB), ("GiB", 1024 * MIB), ("MiB", MIB), ("KiB", KIB)];
const DECIMAL_UNITS: [(&str, u64); 5] =
    [("TB", 1_000_000_000_000), ("GB", 1_000_000_000), ("MB", 1_000_000), ("kB", 1_000), ("KB", 1_000)];
/// The allowed range of a memory limit.
const MEMORY: RangeInclusive<u64> = MIB..=MIB * MIB;

request_body! {
    /// A program's resource limits; null means the node's default.
    #[derive(Debug, ToSchema)]
    pub(crate) struct Limits("limits", output_bytes_max: usize) {
        /// Memory in bytes, for all its processes together. A request may have a size such as `512MiB`.
        memory: Option<u64> = optional(memory_size),
        /// CPU time.
        cpu_time: Option<Span> as Option<String> = optional(read::span(Span::seconds(1)..=SPAN_MAX)),
        /// The processors that a container may keep busy, such as `0.5` or `2`.
        cpus: Option<PerMille> as Option<f64> = optional(read::per_mille(10..=1_024_000)),
        /// Open file descriptors.
        open_files: Option<u64> = optional(read::integer(1..=1_048_576)),
        /// Concurrent processes and threads of its user, including those of other attempts. Not allowed for
        /// root.
        processes: Option<u64> = optional(read::integer(1..=1_048_576)),
        /// Bytes of output that are stored, at most `execution.output_bytes_max`.
        output: Option<u64> = optional(|field, errors| output(field, output_bytes_max, errors)),
    }
}

impl Limits {
    pub(super) fn of(limits: ProcessLimits, millicpus: Option<u32>) -> Self {
        let ProcessLimits { memory, cpu_time, open_files, processes, output } = limits;
        Self { memory, cpu_time, cpus: millicpus.map(PerMille), open_files, processes, output }
    }

    /// Without `cpus`, which the action's setup holds.
    pub(super) fn into_stored(self) -> ProcessLimits {
        let Self { memory, cpu_time, cpus: _, open_files, processes, output } = self;
        ProcessLimits { memory, cpu_time, open_files, processes, output }
    }
}

/// Reads an amount of memory, as a number of bytes or a string with a unit.
pub fn memory_size(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<u64> {
    bytes(field, MEMORY, "", errors)
}

/// Reads an amount of disk space in the same way. The largest is the largest integer that JavaScript holds exactly.
pub fn storage_size(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<u64> {
    bytes(field, 0..=u64::MAX >> 11, "", errors)
}

fn output(field: &Field<'_>, output_bytes_max: usize, errors: &mut ValidationErrors) -> Option<u64> {
    let most = " (execution.output_bytes_max of this node)";
    bytes(field, KIB..=output_bytes_max as u64, most, errors)
}

/// Reads a size as a number of bytes or a string with a unit. `why` explains the upper bound.
fn bytes(
    field: &Field<'_>,
    allowed: RangeInclusive<u64>,
    why: &str,
    errors: &mut ValidationErrors,
) -> Option<u64> {
    let found = match field.node.shape() {
        Shape::Text => {
            let text = field.string(errors)?;
            let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
            let size = UNITS.iter().chain(&DECIMAL_UNITS).find(|(name, _)| *name == unit);
            let Some((number, (_, size))) = number.trim().parse::<u64>().ok().zip(size) else {
                let units =
                    "a whole number with a unit: KiB, MiB, GiB, TiB, or kB, MB, GB, TB for powers of 1,000";
                errors.add(&field.pointer, format!("expected a number of bytes, or {units}"));
                return None;
            };
            number.checked_mul(*size)
        }
        _ => Some(field.integer(0..=u64::MAX, errors)?),
    };
    let found = found.filter(|bytes| allowed.contains(bytes));
    if found.is_none() {
        let least = shown(*allowed.start());
        let most = shown(*allowed.end());
        let example = if allowed.contains(&(512 << 20)) {
            "512MiB".into()
        } else {
            most.replace(' ', "").replace("bytes", "")
        };
        let detail = format!(
            "expected a size of at least {least} and at most {most}{why}, as a number of bytes or with a unit such as `{example}`"
        );
        errors.add(&field.pointer, detail);
    }
    found
}

/// Formats a size in the largest unit that divides it.
fn shown(bytes: u64) -> String {
    let divides = |(_, size): &(&str, u64)| bytes > 0 && bytes.is_multiple_of(*size);
    let (unit, size) = UNITS.into_iter().find(divides).unwrap_or(("bytes", 1));
    format!("{} {unit}", bytes / size)
}
