//! The passes that turn the text of a definition file into the documents that [`tasks`](crate::tasks) compiles.
//!
//! 1. Parse YAML, TOML or JSON. The position of a value is looked up only for a message about it.
//! 2. Resolve the file's `vars`.
//! 3. Fill in the variables and the files of each definition.
//!
//! Does not contain: file access, which the caller provides, or the meaning of a setting.

mod editor;
mod expansion;
mod hints;
mod origin;
mod positions;
mod reading;
mod silencing;
mod syntax;
#[cfg(test)]
mod tests;
mod variables;

pub use self::editor::{line_in_task, read_task, read_value};
pub use self::hints::hint;
pub use self::origin::{Origin, SourceFile, split_pointer, text_about};
pub use self::reading::{Environment, Reader};
pub use self::syntax::FileError;
