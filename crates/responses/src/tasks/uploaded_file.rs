//! The response to the upload of a file.

use escapement_domain::tasks::parameter_kinds::Upload;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The bytes of a name that are kept.
const NAME_BYTES_MAX: usize = 255;

/// A stored file. The whole object is the value of a parameter of `type: file`.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct UploadedFile {
    /// The name that a program gets the file under.
    pub name: String,
    /// Its size.
    pub bytes: u64,
    /// The digest of its content.
    pub sha256: String,
    /// Says where it is stored.
    pub upload: String,
}

impl UploadedFile {
    /// Describes an upload.
    #[must_use]
    pub fn new(name: &str, upload: Upload) -> Self {
        Self {
            name: name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned(),
            bytes: upload.bytes,
            sha256: upload.sha256.to_string(),
            upload: upload.reference(),
        }
    }
}
