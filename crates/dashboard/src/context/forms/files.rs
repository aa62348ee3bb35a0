//! Receives a form with files for a task's parameters. The files go to the disk while they arrive, but are kept only if the
//! handler finishes them, so a preview or a repeated submission stores nothing.

use actix_web::dev::ServiceRequest;
use actix_web::{Error, HttpMessage as _};
use escapement_api::problem::Problem;
use escapement_api::router::BODY_BYTES_MAX;
use escapement_api::streaming::{PartHead, StreamedBody, StreamedForm};
use escapement_base::limits::PARAMETERS_MAX;
use escapement_domain::messages::record::Hash;
use escapement_domain::tasks::parameter_kinds::FILE_BYTES_MAX;
use escapement_service::ServiceError;
use escapement_service::context::reservations::UploadSize;
use escapement_service::tasks::uploads::IncomingFile;
use sha2::{Digest as _, Sha256};

use super::KEY_FIELD;
use crate::context::frame::Visitor;

/// A form with all its files.
const FORM_BYTES_MAX: usize = 16 * FILE_BYTES_MAX;
/// The inputs of parameters, and the form's own.
const PARTS_MAX: usize = PARAMETERS_MAX + 8;

/// A file in a form.
pub(crate) struct ChosenFile {
    pub(crate) input: String,
    pub(crate) name: String,
    pub(crate) content: Result<IncomingFile, ServiceError>,
}

/// The inputs of a form.
#[derive(Default)]
pub(crate) struct ReceivedForm {
    pub(crate) texts: Vec<(String, String)>,
    pub(crate) files: Vec<ChosenFile>,
}

/// The request's extension from which the handler takes the form, or why it cannot be read.
pub(crate) type FormWithFiles = Result<ReceivedForm, Problem>;

/// Reads the form for the handler. Returns a hash of each part if the form has a key, because a browser chooses another
/// boundary for each request.
pub(super) async fn receive(
    request: &mut ServiceRequest,
    boundary: String,
) -> Result<Option<Vec<String>>, Error> {
    let visitor = request.extract::<Visitor>().await?;
    let too_large = format!(
        "a file may have at most {} MiB, and a form {} MiB with all its files",
        FILE_BYTES_MAX >> 20,
        FORM_BYTES_MAX >> 20
    );
    let payload = request.take_payload();
    let body = StreamedBody::new(request.headers(), payload, FORM_BYTES_MAX, &too_large);
    let mut form = StreamedForm::new(body, boundary);

    let mut hashes = Vec::new();
    let received: FormWithFiles = read_parts(&visitor, &mut form, &mut hashes).await;
    let received = form.discard().await.and(received);
    let has_key = received.as_ref().is_ok_and(|form| form.texts.iter().any(|(input, _)| input == KEY_FIELD));
    request.extensions_mut().insert(received);
    Ok(has_key.then_some(hashes))
}

async fn read_parts(visitor: &Visitor, form: &mut StreamedForm, hashes: &mut Vec<String>) -> FormWithFiles {
    let too_long =
        || Problem::too_large("the form has too many inputs, or more than 1 MiB besides its files");
    let mut received = ReceivedForm::default();
    let mut text_bytes_left = BODY_BYTES_MAX;
    while let Some(PartHead { name: input, file_name }) = form.next_part().await? {
        let head = format!("{input:?} {file_name:?}");
        text_bytes_left = text_bytes_left.checked_sub(head.len()).ok_or_else(too_long)?;
        if received.texts.len() + received.files.len() == PARTS_MAX {
            return Err(too_long());
        }

        // An input without a file has an empty name.
        let hash = if let Some(name) = file_name.filter(|name| !name.is_empty()) {
            let (content, hash) = read_file(visitor, form).await?;
            received.files.push(ChosenFile { input, name, content });
            hash
        } else {
            let text = form.content(text_bytes_left).await?.ok_or_else(too_long)?;
            text_bytes_left -= text.len();
            received.texts.push((input, String::from_utf8_lossy(&text).into_owned()));
            Hash::of(&text)
        };
        hashes.extend([head, hash.to_string()]);
    }
    Ok(received)
}

/// A refused file is hashed too. A repeated submission may find the quota taken by the first, and must still be recognized.
async fn read_file(
    visitor: &Visitor,
    form: &mut StreamedForm,
) -> Result<(Result<IncomingFile, ServiceError>, Hash), Problem> {
    let tasks = visitor.call.service.task_service();
    let size = UploadSize::AtMost(form.bytes_left());
    let mut content = tasks.begin_upload(&visitor.caller, visitor.call.task()?, size).await;
    let mut digest = Sha256::new();
    while let Some(chunk) = form.chunk().await? {
        digest.update(&chunk);
        if let Ok(file) = &mut content
            && let Err(error) = file.write(&chunk).await
        {
            content = Err(error);
        }
    }
    if let Ok(file) = &mut content {
        file.end();
    }
    Ok((content, Hash(digest.finalize().into())))
}
