//! The rules that hold for every kind of place. `tests/steps/copy_files.py` has the real servers.

use std::fs;
use std::io::Read;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use serde_json::Value;

use super::*;

/// A folder in which something happens at a chosen moment.
struct Eventful<'a> {
    folder: Folder<'a>,
    /// Called with the name of each operation, before that runs.
    before: &'a dyn Fn(&str),
    listing: Option<&'a [u8]>,
}

impl Place for Eventful<'_> {
    fn show(&self, path: &str) -> String {
        self.folder.show(path)
    }

    fn names(&self, folder: &str, prefix: &str) -> io::Result<Vec<Vec<u8>>> {
        (self.before)("names");
        self.listing.map_or_else(|| self.folder.names(folder, prefix), |name| Ok(vec![name.to_vec()]))
    }

    fn entry(&self, path: &str) -> io::Result<Option<Entry>> {
        self.folder.entry(path)
    }

    fn open(&self, path: &str) -> io::Result<Box<dyn Read + '_>> {
        (self.before)(&format!("open {}", split(path).1));
        self.folder.open(path)
    }

    fn stage(&self, target: &Target, content: &mut dyn Read) -> io::Result<()> {
        self.folder.stage(target, content)
    }

    fn publish(&self, target: &Target) -> io::Result<()> {
        self.folder.publish(target)
    }

    fn discard(&self, target: &Target) -> io::Result<()> {
        self.folder.discard(target)
    }
}

/// A directory with `in/a.csv`, `in/b.csv` and an older `out/a.csv`.
struct Setup {
    directory: tempfile::TempDir,
    attempt: Attempt,
}

impl Setup {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let setup = Self { attempt: Attempt::within(directory.path()), directory };
        for (path, text) in [("in/a.csv", "a"), ("in/b.csv", "bb"), ("out/a.csv", "old")] {
            setup.write(path, text);
        }
        setup
    }

    fn path(&self, path: &str) -> String {
        format!("{}/{path}", self.directory.path().display())
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.path(path);
        fs::create_dir_all(Path::new(&path).parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// Every file of `out`, as `NAME=TEXT`.
    fn delivered(&self) -> Vec<String> {
        let show = |it: fs::DirEntry| {
            format!("{}={}", it.file_name().display(), fs::read_to_string(it.path()).unwrap())
        };
        let mut files = Vec::from_iter(fs::read_dir(self.path("out")).unwrap().map(|it| show(it.unwrap())));
        files.sort();
        files
    }

    fn result(&self) -> Value {
        serde_json::from_slice(&fs::read(self.path("result")).unwrap()).unwrap()
    }

    fn copy(&self, from: &str, to: &str) -> Result<(), CopyError> {
        connect_and_copy(&Inputs::of(&json!({ "from": self.path(from), "to": self.path(to) })), &self.attempt)
    }

    fn copy_all(&self, before: &dyn Fn(&str), listing: Option<&[u8]>) -> Result<(), CopyError> {
        let waiter = Waiter::new(self.attempt.stop.clone()).unwrap();
        let source = Eventful { folder: Folder { waiter: &waiter }, before, listing };
        let transfer =
            Transfer { source: &source, target: &source.folder, waiter: &waiter, attempt: &self.attempt };
        transfer.run(&Selection::parse(&self.path("in/*"))?, &self.path("out/"), Duration::from_millis(1))
    }
}

fn refusal(outcome: Result<(), CopyError>) -> String {
    match outcome {
        Err(CopyError::Failed(failure)) => failure.0,
        other => panic!("expected a failure, got {other:?}"),
    }
}

#[test]
fn a_pattern_takes_the_visible_files_of_one_folder() {
    let setup = Setup::new();
    for path in ["in/.upload.csv", "in/folder.csv/c.csv", "in/c.txt", "out/.escapement-e1-0-1.part"] {
        setup.write(path, "other");
    }
    setup.copy("in/*.csv", "out").unwrap();

    assert_eq!(setup.delivered(), ["a.csv=a", "b.csv=bb"]);
    let files = json!([{ "name": "a.csv", "size": 1 }, { "name": "b.csv", "size": 2 }]);
    let paths = [setup.path("out/a.csv"), setup.path("out/b.csv")];
    assert_eq!(setup.result(), json!({ "count": 2, "files": files, "paths": paths }));
}

#[test]
fn brackets_are_not_wildcards() {
    let setup = Setup::new();
    setup.write("in/[ab].csv", "brackets");
    setup.copy("in/[ab].*", "out/a.csv").unwrap();
    assert_eq!(setup.delivered(), ["a.csv=brackets"]);
}

#[test]
fn a_missing_file_is_not_delivered() {
    let setup = Setup::new();
    for from in ["in/c.csv", "in/*.txt", "tomorrow/*.csv"] {
        assert!(matches!(setup.copy(from, "out/"), Err(CopyError::NotDelivered(_))), "{from}");
    }
}

#[test]
fn a_file_is_taken_when_the_selection_has_stopped_changing() {
    let setup = Setup::new();
    let checks = std::cell::Cell::new(0);
    let upload = |operation: &str| {
        checks.set(checks.get() + usize::from(operation == "names"));
        match checks.get() {
            2 => setup.write("in/b.csv", "bbb"),
            3 => setup.write("in/c.csv", "c"),
            _ => {}
        }
    };
    setup.copy_all(&upload, None).unwrap();
    assert_eq!(setup.delivered(), ["a.csv=a", "b.csv=bbb", "c.csv=c"]);
}

#[test]
fn no_file_is_delivered_if_one_changes_during_the_copy() {
    for (path, text) in [("in/a.csv", "grown"), ("in/b.csv", "grown"), ("in/b.csv", "")] {
        let setup = Setup::new();
        let change = |operation: &str| {
            if operation == "open b.csv" {
                setup.write(path, text);
            }
        };
        assert!(matches!(setup.copy_all(&change, None), Err(CopyError::NotDelivered(_))));
        assert_eq!(setup.delivered(), ["a.csv=old"]);
    }
}

#[test]
fn a_stopped_copy_leaves_nothing() {
    let setup = Setup::new();
    let stop = |operation: &str| {
        if operation == "open b.csv" {
            setup.attempt.stop.cancel();
        }
    };
    assert!(refusal(setup.copy_all(&stop, None)).contains("stopped"));
    assert_eq!(setup.delivered(), ["a.csv=old"]);
}

#[test]
fn a_listed_name_cannot_leave_the_folder() {
    let setup = Setup::new();
    for name in [&b"x/a.csv"[..], b"/a.csv", b"\xff.csv"] {
        assert!(refusal(setup.copy_all(&|_| {}, Some(name))).contains("is not UTF-8, or has `/`"));
    }
}

#[test]
fn a_long_list_is_left_out_of_the_result() {
    let mut setup = Setup::new();
    setup.attempt.result_bytes_max = 20;
    setup.copy("in/*", "out/").unwrap();
    assert_eq!(setup.result(), json!({ "count": 2 }));
}

#[test]
fn a_path_that_may_be_a_mistake_is_refused() {
    let setup = Setup::new();
    for (from, to, reason) in [
        ("in/*", "all.csv", "matches 2 files"),
        ("in", "out/", "is not a file"),
        ("in/", "out/", "is a folder"),
        ("*/a.csv", "out/", "several folders"),
        ("in/a.csv", "in/", "the same file"),
        ("in/a.csv", "out//a.csv", "an empty part"),
        ("in/a.csv", "out/*.bak", "has a wildcard"),
        ("out/../in/a.csv", "out/", "has `..`"),
    ] {
        assert!(refusal(setup.copy(from, to)).contains(reason), "{from} to {to}");
    }
    assert_eq!(setup.delivered(), ["a.csv=old"]);
}

#[test]
fn a_path_in_the_style_of_scp_is_refused() {
    for path in ["deploy@files.example:in/a.csv", "files:/in/", "files:"] {
        assert!(check_target(path).is_err() && Selection::parse(path).is_err(), "{path}");
    }
    assert!(check_target("./10:30.csv").is_ok() && check_target("in/10:30.csv").is_ok());
}

#[test]
fn a_copy_that_would_be_discarded_is_refused() {
    let mut setup = Setup::new();
    setup.attempt.discards_files = true;
    let inputs = Inputs::of(&json!({ "from": setup.path("in/missing.csv"), "to": "a.csv" }));
    assert!(refusal(connect_and_copy(&inputs, &setup.attempt)).contains("would be removed"));
    setup.copy("in/a.csv", "out/").unwrap();
}

#[test]
fn a_new_file_has_the_permissions_of_its_source() {
    let setup = Setup::new();
    for (path, mode) in [("in/a.csv", 0o700), ("in/b.csv", 0o700), ("out/a.csv", 0o600)] {
        fs::set_permissions(setup.path(path), fs::Permissions::from_mode(mode)).unwrap();
    }
    setup.copy("in/*", "out/").unwrap();

    let mode = |path| fs::metadata(setup.path(path)).unwrap().permissions().mode() & 0o777;
    assert_eq!([mode("out/a.csv"), mode("out/b.csv")], [0o600, 0o700]);
}

#[test]
fn a_wrong_server_is_refused_without_repeating_it() {
    for with in [
        json!({ "to_server": "sftp://ann:hunter2@localhost" }),
        json!({ "to_server": "sftp://ann:1/hunter2@localhost" }),
        json!({ "to_server": "sftp://ann:1#hunter2@localhost" }),
        json!({ "to_server": "ftp://ann:hunter2@localhost" }),
        json!({ "from_server": "s3://a", "to_server": "s3://b" }),
        json!({ "to_server": "s3://a", "password": "hunter2" }),
        json!({ "key": "hunter2" }),
    ] {
        let failure = read_server(&Inputs::of(&with)).expect_err("refused");
        assert!(!failure.0.contains("hunter2"), "{failure}");
    }
}

/// Opening a bucket sends no request.
#[test]
fn a_bucket_without_credentials_is_refused() {
    let waiter = Waiter::new(Default::default()).unwrap();
    let opened = s3::Bucket::open(&Url::parse("s3://shop").unwrap(), &Inputs::of(&json!({})), &waiter);
    let has_variables = std::env::vars_os().any(|(name, _)| name.as_encoded_bytes().starts_with(b"AWS_"));
    assert!(has_variables || opened.is_err_and(|failure| failure.0.contains("no credentials")));
}
