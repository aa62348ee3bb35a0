//! Tests of the systemd importer. The scripts that it writes are run, so that their behaviour is checked.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use super::*;
use crate::import::NoteKind;

const DAILY: &str = "[Timer]\nOnCalendar=daily\n";
const TRUE: &str = "[Service]\nExecStart=/bin/true\n";

/// Writes files. Content that starts with `-> ` makes a link, and `ROOT` stands for the directory.
fn tree(files: &[(&str, &str)]) -> TempDir {
    let root = tempfile::tempdir().unwrap();
    for (name, content) in files {
        let path = root.path().join(name);
        let content = content.replace("ROOT", root.path().to_str().unwrap());
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        match content.strip_prefix("-> ") {
            Some(target) => symlink(target, path).unwrap(),
            None => fs::write(path, content).unwrap(),
        }
    }
    root
}

fn import(root: &TempDir, path: &str) -> Conversion {
    convert_systemd(&root.path().join(path), "UTC").unwrap()
}

fn pair(timer: &str, service: &str) -> Conversion {
    import(&tree(&[("a.timer", timer), ("a.service", service)]), "")
}

/// Imports a oneshot service with these further lines, which start at line 3.
fn oneshot(lines: &str) -> Conversion {
    pair(DAILY, &format!("[Service]\nType=oneshot\n{lines}\n"))
}

/// The places, as `FILE:LINE`, of what was not converted.
fn omissions(conversion: &Conversion) -> Vec<String> {
    let notes = conversion.notes.iter().filter(|note| note.kind == NoteKind::NotConverted);
    notes.map(|note| note.at.to_string().rsplit('/').next().unwrap().to_owned()).collect()
}

fn field(conversion: &Conversion, pointer: &str) -> Vec<Value> {
    conversion
        .tasks
        .iter()
        .map(|task| task.definition.pointer(pointer).cloned().unwrap_or_default())
        .collect()
}

/// Runs the first task's script, and returns its output and exit status.
fn run(conversion: &Conversion) -> (String, i32) {
    let action = &conversion.tasks[0].definition["action"];
    let variables =
        action["env"].as_object().unwrap().iter().map(|(name, value)| (name, value.as_str().unwrap()));
    let output = Command::new("/bin/sh")
        .args(["-c", action["shell"].as_str().unwrap()])
        .env_clear()
        .env("HOME", "/home/a b")
        .envs(variables)
        .current_dir("/")
        .output()
        .unwrap();
    (String::from_utf8(output.stdout).unwrap(), output.status.code().unwrap())
}

#[test]
fn a_timer_and_its_service_become_a_task() {
    let timer = "[Unit]\nDescription=Nightly\n[Timer]\nOnCalendar=02:00\nPersistent=true\nRandomizedDelaySec=1.5 min\n";
    let service = "[Service]\nType=oneshot\nUser=backup\nEnvironment=PATH=/bin \"B=2 3\"\nTimeoutStartSec=90\n\
                   WorkingDirectory=~\nMemoryMax=1G\nNice=19\nExecStart=/usr/bin/backup --all\n";
    let units = [("backup.timer", timer), ("backup.service", service)];
    let found =
        convert_units(&units.map(|(name, text)| Unit { name: name.into(), text: text.into() }), "UTC");
    let expected = json!({
        "name": "backup", "description": "Nightly",
        "trigger": { "type": "cron", "expression": "0 0 2 * * *", "timezone": "UTC" },
        "action": {
            "type": "process", "shell": "nice -n 19 /usr/bin/backup --all", "env": { "PATH": "/bin", "B": "2 3" },
            "user": "backup", "directory": "~", "limits": { "memory": 1 << 30 },
        },
        "timeout": "1m30s", "overlap": "queue_one", "misfire": { "policy": "run_latest" }, "jitter": "1m30s",
    });
    assert_eq!(Vec::from_iter(found.tasks.into_iter().map(|task| task.definition)), [expected]);
    assert!(found.notes.is_empty(), "{:?}", found.notes);
}

#[test]
fn a_program_gets_the_arguments_that_systemd_would_pass() {
    for (arguments, expected) in [
        ("a \\\n# b \\\n ; c\n d", "[a][d]"),
        ("a \\\r\n b\r", "[a][b]"),
        ("x?a=1&b=2 >f | * ~ #c `id` $(id)x", "[x?a=1&b=2][>f][|][*][~][#c][`id`]"),
        (r#""a b"c 'it\'s' "" \x41\101\u00fc\s \d \;"#, r"[a bc][it's][][AAü ][\d][;]"),
        (
            "$TWO ${TWO} x${ONE}y x$ONE $$ONE ${ONE:-z} $NONE ${NONE}",
            "[a b][*]['a b' *][x1y][x$ONE][$ONE][${ONE:-z}][]",
        ),
        ("%n %N %h/x %%Y 5% %t", "[a.service][a][/home/a b/x][%Y][5%][/run]"),
    ] {
        let found =
            oneshot(&format!("Environment=ONE=1 \"TWO='a b' *\"\nExecStart=printf [%%s] {arguments}"));
        assert_eq!(run(&found), (expected.into(), 0), "{arguments}");
        assert_eq!(omissions(&found), [""; 0], "{arguments}");
    }
}

#[test]
fn commands_run_in_order_and_fail_as_under_systemd() {
    let exit = |status: u8| format!("/bin/sh -c 'exit {status}'");
    for (lines, output, status) in [
        ("ExecStart=-/bin/false\nExecStart=echo b ; :echo $A".into(), "b\n$A\n", 0),
        (
            "ExecStartPost=echo c\nExecStart=echo b\nExecStartPre=echo a\nExecStop=echo d".into(),
            "a\nb\nc\nd\n",
            0,
        ),
        ("ExecStart=echo a\nExecStart=\nExecStart=echo b".into(), "b\n", 0),
        (format!("ExecStart={}\nExecStart=echo b\nExecStopPost=echo end", exit(3)), "end\n", 3),
        (format!("SuccessExitStatus=1 TEMPFAIL\nExecStart={}\nExecStart=echo b", exit(75)), "b\n", 0),
        (format!("SuccessExitStatus=1\nExecStart={}\nExecStart=echo b", exit(2)), "", 2),
        (format!("ExecCondition={}\nExecStart=echo a", exit(1)), "skipped: not met: ExecCondition\n", 0),
        (format!("ExecCondition={}\nExecStart=echo a", exit(255)), "", 255),
        ("WorkingDirectory=-/no/such\nUMask=27\nExecStart=sh -c 'pwd; umask'".into(), "/\n0027\n", 0),
        ("StandardOutput=null\nExecStart=echo a".into(), "", 0),
    ] {
        let found = oneshot(&lines);
        assert_eq!(run(&found), (output.into(), status), "{lines}");
        assert_eq!(omissions(&found), [""; 0], "{lines}");
    }
}

#[test]
fn conditions_are_checked_at_each_run() {
    for (conditions, output, status) in [
        ("ConditionPathExists=/no/such", "skipped: not met: ConditionPathExists=/no/such\n", 0),
        (
            "ConditionPathExists=!/no/such\nConditionPathExistsGlob=/bin/s?\nConditionFileIsExecutable=/bin/sh",
            "ran\n",
            0,
        ),
        ("ConditionPathExists=|/no/such\nConditionDirectoryNotEmpty=|/bin", "ran\n", 0),
        ("ConditionPathExists=/no/such\nConditionHost=", "ran\n", 0),
        ("AssertFileNotEmpty=/bin", "failed: not met: AssertFileNotEmpty=/bin\n", 1),
    ] {
        let found = oneshot(&format!("ExecStart=echo ran\n[Unit]\n{conditions}"));
        assert_eq!(run(&found), (output.into(), status), "{conditions}");
    }
    let found = oneshot("ExecStart=echo ran\n[Unit]\nConditionPathExists=|/no/such\nConditionACPower=|true");
    assert_eq!(run(&found).0, "ran\n");
    assert_eq!(omissions(&found), ["a.service:5", "a.service:6"]);
}

#[test]
fn an_environment_file_is_read_at_each_run_without_being_executed() {
    let variables = "# A=0\nA=-x  * \r\n B = \"it's \\\"$HOME\\\" \\'\n`id`\"\nexport C=1\nD='a\\b' \"c\"\nE=a\\\nb\\ 'c'";
    let service = "[Service]\nEnvironment=A=old C=kept\nEnvironmentFile=-/no/such\nEnvironmentFile=ROOT/*.env\n\
                   ExecStart=printf [%%s] $A ${A} ${B} ${C} ${D} ${E}\n";
    let root = tree(&[("a.timer", DAILY), ("a.service", service), ("a.env", variables)]);
    let found = import(&root, "");
    assert_eq!(run(&found), ("[-x][*][-x  *][it's \"$HOME\" \\'\n`id`][kept][a\\bc][ab 'c']".into(), 0));
    fs::remove_file(root.path().join("a.env")).unwrap();
    assert!(matches!(run(&found), (output, 1..) if output.is_empty()));
}

#[test]
fn whatever_is_not_converted_is_listed_with_its_line() {
    let timer = "[Timer]\nOnCalendar=daily\nOnCalendar=soon\nOnBootSec=5min\nWakeSystem=yes\nPersistent=maybe\nUser=a\n";
    let service = "stray\n[Unit]\nRequires=db.service\nAfter=network.target\n[Service]\nUser=a\nGroup=adm\n\
                   ProtectSystem=strict\nNewKey=1\nExecStart=+/bin/a \\\n b\nSuccessExitStatus=SIGHUP\n\
                   SetCredential=key:hunter2\nEnvironment=A=1 hunter2\n[Other]\nA=b\n";
    let found = pair(timer, service);
    let timer = [3, 4, 5, 6, 7].map(|line| format!("a.timer:{line}"));
    let service = [1, 3, 7, 8, 9, 10, 12, 13, 14, 16].map(|line| format!("a.service:{line}"));
    assert_eq!(omissions(&found), [&timer[..], &service[..]].concat());
    assert_eq!(found.tasks.len(), 1);
    assert!(found.notes.iter().all(|note| !note.text.contains("hunter2")));
}

#[test]
fn the_timeout_depends_on_the_type_of_the_service() {
    for (lines, timeout, omitted) in [
        ("Type=oneshot\nTimeoutStartSec=5\nTimeoutSec=2 minutes 3s", "2m3s", 0),
        ("Type=oneshot\nTimeoutStartSec=infinity", "7d", 0),
        ("Type=oneshot\nTimeoutStartSec=0", "7d", 0),
        ("Type=oneshot\nTimeoutStartSec=1M", "7d", 1),
        ("Type=oneshot\nTimeoutStartSec=soon", "7d", 1),
        ("TimeoutStartSec=5s", "7d", 0),
        ("RuntimeMaxSec=1h", "1h", 0),
    ] {
        let found = pair(DAILY, &format!("{TRUE}{lines}"));
        assert_eq!(field(&found, "/timeout"), [timeout], "{lines}");
        assert_eq!(omissions(&found).len(), omitted, "{lines}");
    }
}

#[test]
fn each_trigger_becomes_a_task_and_keeps_its_former_name() {
    let timer = "[Timer]\nOnCalendar=*-*~01\nOnCalendar=daily\nOnCalendar=00:00\nOnUnitActiveSec=30 minutes\nOnBootSec=1\n";
    let found = pair(timer, TRUE);
    assert_eq!(field(&found, "/name"), ["a", "a-2", "a-3"]);
    assert_eq!(field(&found, "/trigger/every")[1], "30m");
    let former: Vec<_> = found.tasks.iter().map(|task| task.former_name.as_deref()).collect();
    assert_eq!(former, [Some("a"), Some("a-2"), None]);
    assert_eq!(omissions(&found), ["a.timer:5"]);
}

#[test]
fn drop_ins_apply_in_the_order_of_their_names_across_the_search_path() {
    let root = tree(&[
        ("usr/lib/systemd/system/db-dump.timer", "[Timer]\nOnUnitActiveSec=1h\n"),
        ("usr/lib/systemd/system/db-dump.service", "[Service]\nType=oneshot\nExecStart=echo %h\n"),
        ("usr/lib/systemd/system/db-dump.service.d/2.conf", "[Service]\nExecStart=echo hidden\n"),
        ("usr/lib/systemd/system/service.d/1.conf", "[Service]\nExecStart=echo 1\n"),
        ("etc/systemd/system/db-.service.d/2.conf", "[Service]\nExecStart=echo 2\n"),
        ("etc/systemd/system/db-dump.service.d/3.conf.bak", "[Service]\nExecStart=echo 3\n"),
        ("etc/systemd/system/db-dump.timer.d/override.conf", "[Timer]\nOnCalendar=\nOnCalendar=Sun 03:00\n"),
        ("etc/systemd/system/timers.target.wants/db-dump.timer", "-> /no/such/db-dump.timer"),
    ]);
    for path in [
        "etc/systemd/system",
        "etc/systemd/system/timers.target.wants",
        "usr/lib/systemd/system/db-dump.timer",
    ] {
        let found = convert_systemd(&root.path().join(path), "UTC").unwrap();
        assert_eq!(field(&found, "/trigger/expression"), ["0 0 3 * * SUN"], "{path}");
        assert_eq!(run(&found).0, "/root\n1\n2\n");
    }
}

#[test]
fn links_select_instances_and_enable_timers() {
    let root = tree(&[
        ("units/tidy@.timer", DAILY),
        ("units/tidy@.service", "[Service]\nExecStart=echo %i %I %f %p\n"),
        ("units/timers.target.wants/tidy@var-a\\x2db.timer", "-> ../tidy@.timer"),
        ("units/timers.target.wants/tidy@z.timer", "-> ../tidy@.timer"),
        ("units/timers.target.wants/vendor.timer", "-> ROOT/elsewhere/vendor.timer"),
        ("units/unused@.timer", DAILY),
        ("units/with-unit.timer", "[Timer]\nOnCalendar=daily\nUnit=tidy@x.service\n"),
        ("units/with-alias.timer", "-> with-unit.timer"),
        ("elsewhere/vendor.timer", DAILY),
        ("elsewhere/vendor.service", TRUE),
    ]);
    let found = import(&root, "units");
    assert_eq!(field(&found, "/name"), ["tidy@var-a\\x2db", "tidy@z", "vendor", "with-unit"]);
    assert_eq!(field(&found, "/state"), [Value::Null, Value::Null, Value::Null, json!("paused")]);
    assert_eq!(run(&found).0, "var-a\\x2db var/a-b /var/a-b tidy\n");
    assert_eq!(found.tasks[0].former_name.as_deref(), Some("tidy@"));
    assert_eq!(omissions(&found), ["unused@.timer"]);
    assert_eq!(import(&root, "units/tidy@.timer").tasks.len(), 2);
}

#[test]
fn links_that_packages_ship_do_not_pause_other_timers() {
    let root = tree(&[
        ("lib/systemd/system/a.timer", DAILY),
        ("lib/systemd/system/a.service", TRUE),
        ("lib/systemd/system/timers.target.wants/b.timer", "-> ../b.timer"),
    ]);
    assert_eq!(field(&import(&root, "lib/systemd/system"), "/state"), [Value::Null]);
}

#[test]
fn invalid_syntax_ends_a_list_of_variables() {
    let found =
        oneshot("Environment=A=1 B=\\d C=3\nEnvironment=D=4 \"E=5 F=6\nExecStart=echo $A $B $C $D $E $F");
    assert_eq!(run(&found).0, "1 4\n");
    assert_eq!(omissions(&found), ["a.service:3", "a.service:4"]);
}

#[test]
fn user_units_start_in_the_home_directory() {
    let root = tree(&[("systemd/user/a.timer", DAILY), ("systemd/user/a.service", TRUE)]);
    assert_eq!(field(&import(&root, "systemd/user"), "/action/directory"), ["~"]);
    assert_eq!(field(&pair(DAILY, TRUE), "/action/directory"), ["/"]);
    assert_eq!(field(&pair(DAILY, &format!("{TRUE}WorkingDirectory=%h/a")), "/action/directory"), ["~/a"]);
}

#[test]
fn a_bad_unit_does_not_stop_the_others() {
    let root = tree(&[
        ("a.timer", "-> /no/such"),
        ("b.timer", "-> /dev/null"),
        ("c.timer", DAILY),
        ("d.timer", DAILY),
        ("e.timer", DAILY),
        ("e.service", "[Service]\nExecStart=/bin/date +%F\n"),
        ("f.timer", "[Timer]\nOnCalendar=daily\nUnit=f.target\n"),
        ("g.timer", "-> g.timer"),
        ("good.timer", DAILY),
    ]);
    fs::write(root.path().join("d.service"), b"[Service]\nExecStart=/bin/f\xfcr\n").unwrap();
    fs::write(root.path().join("good.service"), b"# f\xfcr\n[Service]\nExecStart=/bin/true\n").unwrap();
    let found = import(&root, "");
    assert_eq!(field(&found, "/name"), ["good"]);
    let expected = ["a.timer", "b.timer", "c.timer", "d.service:2", "e.service:2", "f.timer:3", "g.timer"];
    assert_eq!(omissions(&found), expected);
    assert!(found.notes[1].text.ends_with("b.timer is masked"));
}

#[test]
fn a_timer_may_require_its_own_service() {
    let timer = format!("[Unit]\nRequires=a.service\nRequires=b.service\n{DAILY}");
    assert_eq!(omissions(&pair(&timer, TRUE)), ["a.timer:3"]);
}
