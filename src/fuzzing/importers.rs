//! Fuzz targets for the importers.

use escapement_formats::text;
use escapement_task_files::import::{self, CronFormat, CronImport, ImportScope, SourceFile, Unit};

use super::seeds;

pub(super) fn crontab(input: &[u8]) -> bool {
    for format in [CronFormat::System, CronFormat::Anacron] {
        let mut import = CronImport::new("UTC", Some(format));
        import.add_bytes("crontab", input);
        drop(import.finish());
    }
    let mut import = CronImport::new("UTC", None);
    import.add_bytes("crontab", input);
    let mut found = import.finish();
    let present =
        Vec::from_iter(found.tasks[found.tasks.len() / 2..].iter().map(|task| task.definition.clone()));
    found.match_by_command(&present, &ImportScope { format: "crontab", ..ImportScope::default() });
    !found.tasks.is_empty()
}

pub(super) fn crontab_seeds() -> Vec<Vec<u8>> {
    seeds(&[
        "SHELL=/bin/bash\nA = 'b'\nMAILTO=x\nRANDOM_DELAY=5\n# note\n0 2 * * 1-5 cd /a && b \\% %in%put\n@daily b\n",
        "# m h dom mon dow user command\nCRON_TZ=Europe/Berlin\n17 * * * * root run-parts /etc\n@reboot root a\n",
        "START_HOURS_RANGE=3-22\n7 5 a b \\\n c &\n@daily if [ -x a ]; then flock -n b sh -c 'c \"$(d)\"' 2>&1 & fi\n",
    ])
}

fn timer_with_service(timer: String, service: String) -> bool {
    let units =
        [Unit { name: "a.timer".into(), text: timer }, Unit { name: "a.service".into(), text: service }];
    !import::convert_units(&units, "UTC").tasks.is_empty()
}

/// The input is both the timer and its service.
pub(super) fn systemd(input: &[u8]) -> bool {
    text::decode(input).is_ok_and(|text| timer_with_service(text.clone(), text))
}

pub(super) fn systemd_seeds() -> Vec<Vec<u8>> {
    seeds(&["[Unit]\nDescription=a\n[Timer]\nOnCalendar=daily\nOnUnitActiveSec=5min\nPersistent=yes\n\
             RandomizedDelaySec=30\n[Service]\nExecStart=-/bin/a \\\n b\nEnvironment=\"A=b c\" D=e\n\
             WorkingDirectory=-/a\nUser=a\n"])
}

pub(super) fn calendar_event(input: &[u8]) -> bool {
    let timer = format!("[Timer]\nOnCalendar={}", String::from_utf8_lossy(input));
    timer_with_service(timer, "[Service]\nExecStart=/bin/true".into())
}

pub(super) fn calendar_event_seeds() -> Vec<Vec<u8>> {
    seeds(&["Mon..Fri,Sun *-*-* 02:00:00 Europe/Berlin", "*-01,07-1..5/2 0/6:15", "quarterly"])
}

fn files(input: &[u8]) -> Vec<SourceFile> {
    text::decode(input).into_iter().map(|text| SourceFile { path: "jobs".into(), text }).collect()
}

pub(super) fn kubernetes(input: &[u8]) -> bool {
    !import::convert_kubernetes(&files(input), "UTC", import::PodAction::Docker).tasks.is_empty()
}

pub(super) fn kubernetes_seeds() -> Vec<Vec<u8>> {
    seeds(&["kind: List
items:
- kind: CronJob
  metadata: {name: a, labels: {team: qa}}
  spec:
    schedule: '0 2 * * *'
    concurrencyPolicy: Forbid
    startingDeadlineSeconds: 60
    jobTemplate:
      spec:
        backoffLimit: 2
        template:
          spec:
            containers:
            - {image: a, command: [b, c], args: [d], env: [{name: A, value: b}, {name: C}]}
"])
}

pub(super) fn dkron(input: &[u8]) -> bool {
    !import::convert_dkron(&files(input), "UTC").tasks.is_empty()
}

pub(super) fn dkron_seeds() -> Vec<Vec<u8>> {
    seeds(&[
        r#"[{"name":"a","schedule":"@every 1m","retries":2,"executor":"shell","tags":{"a":"b"},
             "executor_config":{"command":"a","cwd":"/b","env":"A=b,C=d","timeout":"5"}}]"#,
        r#"{"name":"b","parent_job":"a","disabled":true,"executor":"http",
            "executor_config":{"url":"https://a.example","headers":"[\"A: b\"]","body":"{}"}}"#,
    ])
}
