//! The search for secrets in files.

use escapement_domain::tasks::action::{Action, ProcessAction};

use super::*;

const PASSWORD: &str = "made-up pässword";
const BODY: &str = "MC4CAQAwBQYDK2VwBCIEIG1hZGUtdXAta2V5LW1hZGUtdXAta2V5";

fn search(declared: &[&str]) -> SecretSearch {
    let mut action = Action::Process(ProcessAction::new("/bin/true"));
    action.change_setup(|it| it.secrets_in_artifacts = declared.iter().map(ToString::to_string).collect());
    let key = format!(
        "-----BEGIN OPENSSH PRIVATE KEY-----\n{BODY}\nshort line\n-----END OPENSSH PRIVATE KEY-----\n"
    );
    SecretSearch::new("acme", &action, &[("pw".into(), PASSWORD.into()), ("key".into(), key)])
}

/// The secret in a file, which must be the same however the file is split.
#[track_caller]
fn found(search: &SecretSearch, content: &[u8]) -> Option<String> {
    let in_chunks_of = |size| {
        let mut file = search.file()?;
        content.chunks(size).try_for_each(|chunk| file.push(chunk)).and_then(|()| file.finish()).err()
    };
    let whole = in_chunks_of(content.len());
    for size in 1..content.len() {
        assert_eq!(in_chunks_of(size), whole, "in chunks of {size}");
    }
    whole
}

#[test]
fn a_secret_is_found_in_text_and_binary_data_and_in_its_encodings() {
    let search = search(&[]);
    let basic = STANDARD.encode(format!("ann:{PASSWORD}"));
    for form in [PASSWORD, &basic, r"made-up p\u00e4ssword", "made-up+p%C3%A4ssword", r"made-up pässwor\144"]
    {
        for around in [&b""[..], b"text\n", b"\xff\0a\\\0\x01"] {
            let content = [around, form.as_bytes(), around].concat();
            assert_eq!(found(&search, &content).as_deref(), Some("pw"), "{form}");
        }
    }
    assert_eq!(found(&search, format!("key: |\r\n  {BODY}\r\n").as_bytes()).as_deref(), Some("key"));
}

#[test]
fn parts_that_harmless_files_have_are_no_secret() {
    let search = search(&[]);
    for content in
        ["-----BEGIN OPENSSH PRIVATE KEY-----\n", "short line\n", &BODY[..40], "made-up\0\0x\0 pässword"]
    {
        assert_eq!(found(&search, content.as_bytes()), None, "{content}");
    }
}

#[test]
fn a_declaration_allows_only_the_secrets_that_it_names() {
    let content = format!("{PASSWORD} {BODY}");
    assert_eq!(found(&search(&["pw"]), content.as_bytes()).as_deref(), Some("key"));
    assert!(search(&["pw", "key"]).file().is_none());
}

#[test]
fn binary_data_is_hardly_searched() {
    let mut rng = Rng(40);
    let content = Vec::from_iter((0..100_000).map(|_| rng.below(256) as u8));
    let mut file = search(&[]).file().expect("it has secrets");
    STEPS.take();
    assert_eq!(file.push(&content), Ok(()));
    assert!(STEPS.take() < content.len() / 100);
}
