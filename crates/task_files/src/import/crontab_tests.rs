//! Tests of the import of crontabs, anacrontabs and cron's directories.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use serde_json::{Value, json};

use super::{Conversion, CronFormat, CronImport, NoteKind};

fn read(text: impl AsRef<[u8]>, format: Option<CronFormat>) -> Conversion {
    let mut import = CronImport::new("Europe/Berlin", format);
    import.add_bytes("crontab", text.as_ref());
    import.finish()
}

/// One field of every task.
fn column(conversion: &Conversion, pointer: &str) -> Value {
    conversion
        .tasks
        .iter()
        .map(|task| task.definition.pointer(pointer).cloned().unwrap_or_default())
        .collect()
}

/// The lines that fail a strict import.
fn unconverted(conversion: &Conversion) -> Vec<usize> {
    let notes = conversion.notes.iter().filter(|note| note.kind == NoteKind::NotConverted);
    notes.map(|note| note.at.line.unwrap_or_default()).collect()
}

#[test]
fn a_job_behaves_as_under_cron() {
    let text = "PATH=/opt/bin:/usr/bin\nMAILTO=\"\"\n#0 1 * * * old\n# Backs up\n# everything\n\
                30 2 * * 1-5  /opt/backup --all > log 2>&1\r\n";
    let found = read(text, None);
    let expected = json!({
        "name": "backup", "description": "Backs up\neverything",
        "trigger": { "type": "cron", "expression": "30 2 * * 1-5", "timezone": "Europe/Berlin" },
        "action": { "type": "process", "shell": "/opt/backup --all > log 2>&1", "directory": "~",
                    "env": { "PATH": "/opt/bin:/usr/bin" } },
        "timeout": "7d", "overlap": "allow", "misfire": { "policy": "skip" },
    });
    assert_eq!((column(&found, ""), found.notes), (json!([expected]), Vec::new()));
}

#[test]
fn settings_apply_to_later_lines_and_a_system_crontab_has_users() {
    let text = "@daily root first\nSHELL=/bin/bash\nCRON_TZ=Asia/Tokyo\nRANDOM_DELAY=5\nA='b c'\nLOGNAME=x\n\
                */5 * * * * www\t./second\n";
    let found = read(text, Some(CronFormat::System));
    assert_eq!(column(&found, "/action/user"), json!(["root", "www"]));
    assert_eq!(column(&found, "/trigger/timezone"), json!(["Europe/Berlin", "Asia/Tokyo"]));
    assert_eq!(column(&found, "/jitter"), json!([null, "5m"]));
    assert_eq!(column(&found, "/action/program"), json!([null, "/bin/bash"]));
    assert_eq!(column(&found, "/action/env"), json!([null, { "A": "b c", "SHELL": "/bin/bash" }]));
}

#[test]
fn every_line_that_is_not_converted_is_reported() {
    let text = "@reboot /bin/x\n* * * *\n61 * * * * /bin/bad\n0 */5 * * * * /bin/tick\n0 0 1 * * MON-FRI x\n\
                A=\"b\" c\nRANDOM_DELAY=soon\nMAILFROM=a@example.com\nMAILTO=root\n0 1 * * * -n x\n\
                0 1 * * * 7z a b\n";
    let found = read(text, Some(CronFormat::User));
    assert_eq!(unconverted(&found), (1..=10).collect::<Vec<_>>());
    assert_eq!(column(&found, "/name"), json!(["7z"]));
    assert_eq!(unconverted(&read("0 1 * * * /bin/x --all\n", Some(CronFormat::System))), [1]);
}

#[test]
fn a_schedule_that_cron_rejects_is_paused_with_a_warning() {
    let schedules = ["5/15 * * * *", "0 0 L * *", "H * * * *", "0 0 ? * 1", "5-59/15 */2 1,2 jan mon-fri"];
    let found = read(schedules.join(" /bin/a\n") + " /bin/a\n", None);
    assert_eq!(unconverted(&found), [1, 2, 3, 4]);
    assert_eq!(column(&found, "/state"), json!(["paused", "paused", "paused", "paused", null]));
}

#[test]
fn a_reference_to_a_secret_gets_a_warning() {
    let text = "@daily /a {{secrets.db}}\n@daily /a%{{secrets.db}}\n@daily /a {{.Id}}\n";
    assert_eq!(unconverted(&read(text, None)), [1, 2]);
}

#[test]
fn other_names_in_braces_stay_text() {
    let found = read("@daily /a '{{ item.name }}' {{run.id}}\n", None);
    assert_eq!(column(&found, "/action/shell"), json!(["/a '{{! item.name }}' {{!run.id}}"]));
    let now = escapement_base::timestamp::Timestamp(0);
    assert_eq!(crate::import::validate_task(&found.tasks[0].definition, now), Ok(()));
}

#[test]
fn a_step_that_exceeds_its_field_selects_the_first_value() {
    let found = read("*/90 1,2-9/48 */45 */13 */9 /bin/a\n", None);
    assert_eq!(column(&found, "/trigger/expression"), json!(["*/60 1,2-9/24 */31 */12 */7"]));
}

#[test]
fn background_processes_run_to_their_end() {
    let found = read("0 1 * * * /bin/a &\n0 1 * * * /bin/a & /bin/b\n0 1 * * * (/bin/a &)\n", None);
    let expected = json!(["/bin/a", "/bin/a & /bin/b\nstatus=$?; wait; exit $status", "(/bin/a &)"]);
    assert_eq!((column(&found, "/action/shell"), unconverted(&found)), (expected, vec![3]));
}

#[test]
fn a_job_with_checks_is_recognised_with_and_without_them() {
    let line = "/bin/dump $(date -I) | tee log";
    let text = format!("@daily {line}\n");
    let checked = read(&text, None).tasks.remove(0).definition;
    let mut plain = checked.clone();
    plain["action"]["shell"] = json!(line);
    assert_ne!(plain, checked);

    for mut present in [plain, checked] {
        present["name"] = json!("dump-7");
        let mut found = read(&text, None);
        found.match_by_command(&[present], &Default::default());
        assert_eq!((column(&found, "/name"), found.notes), (json!(["dump-7"]), Vec::new()));
    }

    let other = read(format!("SHELL=/bin/csh\n{text}"), None);
    assert_eq!((column(&other, "/action/args/1"), unconverted(&other)), (json!([line]), vec![2]));
}

#[test]
fn latin1_is_read_and_reported_only_where_it_reaches_a_job() {
    let found = read(b"# f\xfcr\x85\n0 2 * * * /bin/a\n# f\xc3\xbcr\n0 3 * * * /bin/b \xe4\n", None);
    assert_eq!(column(&found, "/description"), json!(["für", "für"]));
    assert_eq!(
        (column(&found, "/action/shell"), unconverted(&found)),
        (json!(["/bin/a", "/bin/b ä"]), vec![4])
    );
}

#[test]
fn mailto_becomes_a_notification_of_the_jobs_below_it() {
    let text = "@daily /a\nMAILTO=b@example.com, a@example.com\n@daily /b\n@daily /c\nMAILTO=\n@daily /d\n";
    let found = read(text, None);
    let name = "mailto-a-example.com-b-example.com";
    assert_eq!(column(&found, "/notify"), json!([null, [name], [name], null]));
    let channel = json!({ "type": "email", "to": ["a@example.com", "b@example.com"] });
    assert_eq!(
        found.notifications,
        [json!({ "name": name, "channel": channel, "tasks": { "opt_in": true } })]
    );
}

#[test]
fn a_system_crontab_is_detected_and_its_column_header_is_not_a_description() {
    for (text, user) in [
        ("# m h dom mon dow user\tcommand\n17 * * * *\tdeploy\tcd / && x\n", "deploy"),
        ("# .-- minute\n# *  *  *  *  * user-name command to be executed\n@daily root x\n", "root"),
        ("17 * * * * root cd / && x\n0 1 * * * mail /bin/y\n", "root"),
    ] {
        let found = read(text, None);
        let task = &found.tasks[0].definition;
        assert_eq!((&task["name"], &task["action"]["user"]), (&json!("x"), &json!(user)));
        assert!(task["description"].is_null() && found.notes[0].text.contains("system crontab"), "{found:?}");
    }
}

#[test]
fn a_probable_user_name_gets_a_warning_and_a_program_does_not() {
    let text = "0 1 * * * cd /srv && x\n0 2 * * * sh /srv/y\n0 3 * * * deploy /srv/z\n\
                0 4 * * * ledger test -x /a && /a\n0 5 * * * sync [ -x /a ] && /a\n";
    assert_eq!(unconverted(&read(text, None)), [3, 4, 5]);
    assert!(read(text, Some(CronFormat::User)).notes.is_empty());
}

#[test]
fn an_unknown_first_word_is_reported() {
    assert_eq!(unconverted(&read("0 2 * * * deploy id; sudo -u\n", None)), [1]);
    assert!(read("0 2 * * * deploy pearctl\n", None).notes[0].text.contains("--system"));
}

#[test]
fn a_no_break_space_is_not_blamed_on_a_field() {
    let text = &read("0\u{a0}2 * * * /bin/echo a\n", None).notes[0].text;
    assert!(text.contains("U+00A0") && !text.contains("day of week"), "{text}");
}

#[test]
fn a_header_or_a_path_alone_does_not_prove_that_there_are_users() {
    let header = "# *  *  *  *  * user-name command to be executed\n";
    let is_ambiguous = |found: Conversion| {
        found.notes.iter().any(|it| it.kind == NoteKind::NotConverted && it.text.contains("--no-system"))
    };
    assert!(is_ambiguous(read(format!("{header}30 1 * * * pearctl snapshot /srv/data\n"), None)));
    assert!(!is_ambiguous(read(format!("{header}30 1 * * * root pearctl\n"), None)));
    assert!(!is_ambiguous(read("30 1 * * * pearctl sync remote: /srv/data\n", None)));
    let root = tempfile::tempdir().unwrap();
    write(root.path(), "app/etc/crontab", "*/5 * * * * nice /srv/app/refresh\n", 0o644);
    assert!(is_ambiguous(read_paths(root.path(), &["app/etc/crontab"])));
}

#[test]
fn only_a_line_without_shell_syntax_becomes_a_program() {
    let mut found = read(
        "@daily /bin/a -x b=c\n@daily a\n@daily /bin/a >log\n@daily /bin/a  $HOME\n@daily /bin/a *\n",
        None,
    );
    let before = Vec::from_iter(found.tasks.iter().map(|task| task.definition.clone()));
    found.avoid_shells();
    assert_eq!(column(&found, "/action/args"), json!([["-x", "b=c"], null, null, null, null]));
    assert_eq!(Vec::from_iter(found.programs()), ["/bin/a", "/bin/sh"]);
    found.match_by_command(&before, &Default::default());
    assert_eq!(found.tasks[0].definition["name"], before[0]["name"]);
}

#[test]
fn an_anacrontab_gets_fixed_times_and_catches_up() {
    let text = "A=\"b\"\n1 5 rotate stamp +%F \\\n-u\n7\t40\tscrub\t/bin/b\n@monthly 0 bill /bin/c\n3 0 odd /bin/d\n\
                0 0 never /bin/e\n";
    let found = read(text, Some(CronFormat::Anacron));
    assert_eq!(column(&found, "/name"), json!(["rotate", "scrub", "bill", "odd"]));
    assert_eq!(
        column(&found, "/trigger/expression"),
        json!(["35 7 * * *", "10 8 * * 0", "30 7 1 * *", null])
    );
    assert_eq!(found.tasks[3].definition["trigger"]["every"], "3d");
    let first = &found.tasks[0].definition;
    assert_eq!(
        (&first["action"]["shell"], &first["action"]["env"]["A"]),
        (&json!("stamp +%F -u"), &json!("\"b\""))
    );
    assert_eq!((&first["misfire"]["policy"], unconverted(&found)), (&json!("run_latest"), vec![7]));
}

fn write(root: &Path, name: &str, text: &str, mode: u32) {
    let path = root.join(name);
    fs::create_dir_all(path.parent().expect("a parent")).expect("created");
    fs::write(&path, text).expect("written");
    fs::set_permissions(&path, fs::Permissions::from_mode(mode)).expect("changed");
}

fn read_paths(root: &Path, paths: &[&str]) -> Conversion {
    let mut import = CronImport::new("UTC", None);
    for path in paths {
        import.add_path(&root.join(path));
    }
    import.finish()
}

#[test]
fn directories_are_read_by_the_rules_of_cron() {
    let root = tempfile::tempdir().expect("a directory");
    let root = root.path();
    write(root, "cron.d/shop", "@daily app /opt/clean.sh\n@daily app /opt/shop-sync\n", 0o644);
    write(root, "cron.d/shop.dpkg-old", "@daily app /opt/old\n", 0o644);
    write(root, "crontabs/a.b", "@daily /opt/own\n", 0o600);
    symlink("missing", root.join("cron.d/broken")).expect("linked");
    let found = read_paths(root, &["cron.d", "cron.d/shop", "crontabs"]);
    assert_eq!(column(&found, "/name"), json!(["shop-clean.sh", "shop-sync", "own"]));
    assert_eq!(column(&found, "/action/user"), json!(["app", "app", "a.b"]));
    assert_eq!((found.notes.len(), unconverted(&found).len()), (2, 1), "{:?}", found.notes);
}

#[test]
fn scripts_replace_their_run_parts_line() {
    let root = tempfile::tempdir().expect("a directory");
    let root = root.path();
    let line =
        "5 4 * * * root test -x /usr/sbin/anacron || { cd / && run-parts --report /etc/cron.daily; }\n";
    write(root, "etc/crontab", line, 0o644);
    for (name, mode) in [("rotate", 0o755), ("disabled", 0o644), ("backup.sh", 0o755), ("0anacron", 0o755)] {
        write(root, &format!("etc/cron.daily/{name}"), "#!/bin/sh\n", mode);
    }
    let summary = |paths: &[&str]| {
        let found = read_paths(root, paths);
        json!([column(&found, "/name"), column(&found, "/trigger/expression")])
    };
    assert_eq!(summary(&["etc/crontab"]), json!([["run-parts-cron.daily"], ["5 4 * * *"]]));
    assert_eq!(summary(&["etc/cron.daily"]), json!([["rotate-daily"], ["25 6 * * *"]]));
    assert_eq!(summary(&["etc"]), json!([["rotate-daily"], ["5 4 * * *"]]));
    let action =
        json!({ "type": "process", "shell": "/etc/cron.daily/rotate", "user": "root", "directory": "/" });
    assert_eq!(column(&read_paths(root, &["etc"]), "/action"), json!([action]));

    write(root, "etc/anacrontab", "1 5 cron.daily run-parts --report /etc/cron.daily\n", 0o644);
    assert_eq!(summary(&["etc"]), json!([["rotate-daily"], ["35 7 * * *"]]));
    write(root, "etc/crontab", "5 4 * * * root mount /b && run-parts /etc/cron.daily\n", 0o644);
    assert_eq!(unconverted(&read_paths(root, &["etc/crontab", "etc/cron.daily"])), [1]);
}

#[test]
fn a_carriage_return_ends_lines_only_in_a_file_without_line_feeds() {
    let text = "# Backs up\nA=1\n0 2 * * * /opt/a\n0 3 * * * /opt/b\n";
    let mut converted = read(text.replace('\n', "\r"), None);
    let expected = read(text, None);
    // A conversion also keeps the bytes of its file.
    converted.crontab.clone_from(&expected.crontab);
    assert_eq!(converted, expected);

    let mixed = read("# off\r0 2 * * * /opt/a\n0 3 * * * /opt/b\n", None);
    assert_eq!((column(&mixed, "/name"), unconverted(&mixed)), (json!(["b"]), vec![1]));
}

#[test]
fn a_no_break_space_is_named_whether_or_not_its_line_is_imported() {
    let found = read("0\u{a0}2 * * * /opt/a\n0 2 * * * /opt/b\u{a0}-v\n0 2 * * * /opt/c '\u{a0}'\n", None);
    assert_eq!((unconverted(&found), found.notes.len()), (vec![1], 2));
    assert!(found.notes.iter().all(|note| note.text.contains("U+00A0")), "{:?}", found.notes);
}
