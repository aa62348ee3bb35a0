//! Conformance suite for the `Files` port, run by the tests of each implementation.

use escapement_history::ports::Files;

/// Checks an empty implementation against the port's contract.
///
/// # Panics
/// When it violates the contract.
pub fn files_conformance(files: &dyn Files) {
    assert_eq!(files.list("folder").expect("a missing folder is empty"), []);
    assert!(files.read("folder/one", 0, 1).is_err(), "there is no such file");
    files.append("folder/one", 0, b"first").expect("made");
    files.append("folder/one", 5, b", second").expect("appended");
    files.append("folder/two", 0, b"").expect("an empty file is a file");
    files.append("other/three", 0, b"3").expect("made");
    let named = |names: &[(&str, u64)]| -> Vec<(String, u64)> {
        names.iter().map(|(name, length)| ((*name).to_owned(), *length)).collect()
    };
    assert_eq!(files.list("folder").expect("it exists"), named(&[("one", 13), ("two", 0)]));
    assert_eq!(files.read("folder/one", 7, 3).expect("it exists"), b"sec");
    assert_eq!(files.read("folder/one", 7, 100).expect("it exists"), b"second", "to its end");
    assert_eq!(files.read("folder/one", 100, 1).expect("it exists"), b"", "nothing follows the end");

    files.append("folder/one", 5, b" again").expect("overwritten");
    assert_eq!(files.read("folder/one", 0, 100).expect("it exists"), b"first again", "the rest was cut off");
    files.sync().expect("synced");

    files.rename("folder/one", "folder/uno").expect("it exists");
    files.append("folder/uno", 11, b"!").expect("under its new name");
    files.remove("folder/two").expect("removed");
    files.remove("folder/two").expect("already removed");
    assert_eq!(files.list("folder").expect("it exists"), named(&[("uno", 12)]));
    assert_eq!(files.list("other").expect("it exists"), named(&[("three", 1)]));
    files.sync().expect("synced");
}
