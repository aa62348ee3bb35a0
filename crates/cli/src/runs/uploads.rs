//! Uploads the files that `--param` names for parameters of `type: file`.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::time::Duration;

use escapement_base::json::Json;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_domain::tasks::parameter_kinds::FILE_BYTES_MAX;

/// Enough for the largest file at 1 Mbit/s.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(600);

/// Replaces the path of each file among some values with its upload. `is_file` takes the name of a parameter.
pub(crate) async fn upload_files(
    values: &mut Json,
    is_file: &dyn Fn(&str) -> bool,
    task: &str,
    client: &Client,
) -> Result<(), Failure> {
    let Json::Object(values) = values else { return Ok(()) };
    for (_, value) in values.iter_mut().filter(|(name, _)| is_file(name)) {
        let Some(Json::Text(path)) = Json::parse(&value.to_string()) else { continue };
        let path = Path::new(&path);
        let name = path.file_name().map(|name| name.to_string_lossy());

        // A repeated upload only leaves a file that nothing uses.
        let request = Request::post(["api", "scheduled-tasks", task, "files"]).query("filename", name);
        let request = request.file(read(path)?).idempotent().timeout(UPLOAD_TIMEOUT);
        *value = Json::Plain(client.execute(&request).await?.body);
    }
    Ok(())
}

fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    let mut content = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut content))
        .map_err(|error| Failure::file("read", path, &error))?;
    if content.len() > FILE_BYTES_MAX {
        let text = format!(
            "{} is larger than the {} MiB that a parameter accepts",
            path.display(),
            FILE_BYTES_MAX >> 20
        );
        return Err(Failure::stopped(text).advise("pass a URL, and let the script fetch the file"));
    }
    Ok(content)
}
