//! CronJobs and the tasks and notes that they become.

use super::*;
use crate::import::NoteKind;

/// A CronJob whose `spec` is on line 3, pod on line 6 and container on line 7.
fn cron_job(spec: &str, pod: &str, container: &str) -> String {
    format!(
        "kind: CronJob\nmetadata: {{name: sweep}}\nspec: {{{spec}\n  schedule: '0 2 * * *',\n  \
         jobTemplate: {{spec: {{template: {{spec: {{\n  {pod}\n  containers: [{{image: 'tool:1', {container}}}]}}}}}}}}}}\n"
    )
}

fn convert(text: &str) -> Conversion {
    convert_kubernetes(
        &[SourceFile { path: "a.yaml".into(), text: text.into() }],
        "Europe/Berlin",
        PodAction::Docker,
    )
}

fn notes(conversion: &Conversion) -> Vec<String> {
    conversion.notes.iter().map(ToString::to_string).collect()
}

#[track_caller]
fn converted(text: &str) -> Value {
    let mut conversion = convert(text);
    assert_eq!(notes(&conversion), [""; 0]);
    conversion.tasks.remove(0).definition
}

fn command_line(task: &Value) -> String {
    let arguments = task["action"]["args"].as_array().expect("arguments");
    arguments.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_cron_job_becomes_a_task() {
    let text = "
apiVersion: batch/v1
kind: CronJob
metadata: {name: report, namespace: shop, labels: {team: qa}, uid: x}
spec:
  schedule: '0 3 */2 * 1'
  timeZone: Asia/Tokyo
  concurrencyPolicy: Forbid
  suspend: yes
  startingDeadlineSeconds: 30
  jobTemplate:
    spec:
      backoffLimit: 010
      activeDeadlineSeconds: 600
      template:
        spec:
          restartPolicy: Never
          activeDeadlineSeconds: 60
          containers:
          - {name: c, image: report, command: [/bin/report, --all], args: [no, '']}
status: {active: [x]}
";
    let arguments =
        ["run", "--rm", "--pull", "always", "--entrypoint", "/bin/report", "report", "--all", "no", ""];
    let expected = json!({
        "name": "shop.report", "labels": { "team": "qa", "namespace": "shop" }, "state": "paused",
        "trigger": { "type": "cron", "expression": "0 3 1-31/2 * 1", "timezone": "Asia/Tokyo",
                     "dst": { "gap": "skip", "fold": "both" } },
        "action": { "type": "process", "program": "/usr/bin/docker", "args": arguments },
        "timeout": "1m", "execution_timeout": "10m", "overlap": "skip",
        "misfire": { "policy": "run_latest", "window": "30s", "grace": "30s" },
        "retry": { "max_attempts": 9, "initial_delay": "10s", "max_delay": "6m" },
    });
    assert_eq!(converted(text), expected);
}

#[test]
fn unknown_repeated_and_mistyped_keys_are_listed_with_their_lines() {
    let found = convert(&cron_job(
        "suspend: maybe, schedule: '@daily',",
        "future: 1, empty: {},",
        "ports: [80], env: x",
    ));
    let expected = [
        "a.yaml:3: sweep: `spec.suspend` is not imported: expected true or false",
        "a.yaml:3: sweep: `spec.schedule` is not imported",
        "a.yaml:6: sweep: `spec.future` is not imported",
        "a.yaml:7: sweep: `containers[0].ports` is not imported",
        "a.yaml:7: sweep: `containers[0].env` is not imported",
    ];
    assert_eq!(notes(&found), expected);
    assert!(found.notes.iter().all(|note| note.kind == NoteKind::NotConverted));
}

#[test]
fn references_expand_to_earlier_variables() {
    let container = "env: [{name: A, value: '$(B)'}, {name: B, value: '3'}, {name: C, value: '$(B)0'}, {name: D}], \
                     args: ['$(C)', '$$(C)', '$$$(C)', '$(A)', '$(date)', '$C', '$(', '$']";
    assert_eq!(
        command_line(&converted(&cron_job("", "", container))),
        "run --rm --env A=$(B) --env B=3 --env C=30 --env D= tool:1 30 $(C) $30 $(B) $(date) $C $( $"
    );
}

#[test]
fn a_reference_to_a_secret_is_reported() {
    let found =
        convert(&cron_job("", "", "env: [{name: K, valueFrom: {secretKeyRef: {key: k}}}], args: ['$(K)']"));
    let notes = notes(&found);
    assert!(notes[0].contains("`env[0]` (K) is not imported"), "{notes:?}");
    assert!(notes[1].contains("`args[0]` refers to $(K)"), "{notes:?}");
}

#[test]
fn only_credentials_pass_through_the_environment_of_the_client() {
    let container =
        "env: [{name: HOME, value: /data}, {name: DOCKER_TOKEN, value: t}, {name: PGPASSWORD, value: p}]";
    let task = converted(&cron_job("", "", container));
    assert_eq!(command_line(&task), "run --rm --env DOCKER_TOKEN=t --env HOME=/data --env PGPASSWORD tool:1");
    assert_eq!(task["action"]["env"], json!({ "PGPASSWORD": "p" }));
}

#[test]
fn the_security_context_and_resources_become_options() {
    let pod = "securityContext: {runAsUser: 1, runAsGroup: 2, fsGroup: 3, runAsNonRoot: on},";
    let container = "workingDir: /data, securityContext: {runAsUser: 1000, capabilities: {drop: [ALL]}}, \
                     resources: {limits: {memory: 1.5Gi, cpu: 250m}, requests: {memory: 129e6, cpu: 0.5}}";
    assert_eq!(
        command_line(&converted(&cron_job("", pod, container))),
        "run --rm --workdir /data --user 1000:2 --group-add 3 --cap-drop ALL --memory 1610612736 \
         --memory-reservation 129000000 --cpu-period=100000 --cpu-quota=25000 --cpu-shares 512 tool:1"
    );
}

#[test]
fn a_zone_in_the_schedule_replaces_the_default() {
    let task = converted(&cron_job("", "", "").replace("0 2 * * *", "CRON_TZ=UTC @daily"));
    assert_eq!(task["trigger"], json!({ "type": "cron", "expression": "@daily", "timezone": "UTC" }));
}

#[test]
fn names_do_not_depend_on_order_and_former_names_do() {
    let job =
        |namespace: &str| cron_job("", "", "").replace("sweep", &format!("sweep, namespace: {namespace}"));
    let found = convert(&[job("trial"), job("default"), job("shop")].join("---\n"));
    let names: Vec<_> = found
        .tasks
        .iter()
        .map(|task| json!([task.definition["name"], task.former_name, task.at.line]))
        .collect();
    assert_eq!(
        json!(names),
        json!([["trial.sweep", "sweep", 1], ["sweep", "sweep-2", 9], ["shop.sweep", "sweep-3", 17]])
    );
}

#[test]
fn lists_aliases_and_merge_keys_are_resolved() {
    let text = "
kind: CronJobList
items:
- metadata: {name: a}
  spec: &spec {schedule: '@daily', jobTemplate: {spec: {template: {spec: {containers: [{image: i}]}}}}}
- metadata: {name: b}
  spec: {schedule: '@every 1.5h', <<: *spec}
- {kind: Service, metadata: {name: c}}
";
    let found = convert(text);
    assert_eq!(found.tasks[1].definition["trigger"], json!({ "type": "interval", "every": "1h30m" }));
    assert_eq!(notes(&found), ["a.yaml:8: Service `c` is not imported: it is not a CronJob"]);
}

#[test]
fn broken_documents_and_bombs_do_not_stop_the_others() {
    let levels = (1..30).map(|level| format!("a{level}: &a{level} [*a{0}, *a{0}, *a{0}]\n", level - 1));
    let aliases = format!("a0: &a0 x\n{}", levels.collect::<String>());
    let doubling = "{name: A, value: 'x$(A)$(A)'},".repeat(64);
    for (broken, reason) in [
        ("a: [\n".to_owned(), "invalid YAML"),
        ("name: {{ .Values.name }}\n".to_owned(), "render it first"),
        (aliases, "aliases expand"),
        ("a: &a [*a]\n".to_owned(), "alias"),
        (format!("{}{}\n", "[".repeat(200), "]".repeat(200)), "nested"),
        (cron_job("", "", &format!("env: [{doubling}]")), "variables expand"),
        (cron_job("", "", "command: ls"), "`command` is not a list"),
        (cron_job("", "", "").replace("tool:1", "--privileged"), "no valid `image`"),
    ] {
        let found = convert(&format!("{broken}---\n{}", cron_job("", "", "")));
        let notes = notes(&found);
        assert!(notes.len() == 1 && notes[0].contains(reason), "{reason}: {notes:?}");
        assert_eq!(found.tasks.len(), 1);
    }
}

#[test]
fn the_largest_backoff_limit_is_reduced() {
    let job =
        json!({ "backoffLimit": u64::MAX, "template": { "spec": { "containers": [{ "image": "i" }] } } });
    let spec = json!({ "schedule": "@daily", "jobTemplate": { "spec": job } });
    let imported = convert(&json!({ "kind": "CronJob", "spec": spec }).to_string());
    assert_eq!(imported.tasks[0].definition["retry"]["max_attempts"], 1_000);
    assert_eq!(
        notes(&imported),
        ["a.yaml:1: job: `spec.backoffLimit` is reduced to 1000 attempts, the maximum"]
    );
}

#[test]
fn a_pod_can_become_a_container_action() {
    let pod = "volumes: [{name: data, hostPath: {path: /srv/data}}],";
    let container = "command: [/bin/tool], args: [$(MODE)], env: [{name: MODE, value: fast}], \
        imagePullPolicy: Never, resources: {limits: {memory: 64Mi}}, workingDir: /app, \
        volumeMounts: [{name: data, mountPath: /data, readOnly: true}]";
    let file = SourceFile { path: "a.yaml".into(), text: cron_job("", pod, container) };
    let conversion = convert_kubernetes(&[file], "UTC", PodAction::Container);
    let expected = json!({
        "type": "container", "image": "tool:1", "entrypoint": ["/bin/tool"], "command": ["fast"],
        "env": { "MODE": "fast" }, "pull": "never", "limits": { "memory": 67_108_864 },
        "mounts": [{ "source": "/srv/data", "target": "/data", "read_only": true }],
    });
    assert_eq!(conversion.tasks[0].definition["action"], expected);
    let notes = notes(&conversion);
    assert!(notes.len() == 1 && notes[0].contains("workingDir"), "{notes:?}");
}

#[test]
fn a_job_keeps_the_whole_template_with_the_types_that_kubectl_gives_it() {
    let pod = "restartPolicy: OnFailure, hostNetwork: no, volumes: [{name: '7', secret: {secretName: tls, defaultMode: 0440}}],";
    let container = "command: [run], args: ['$(B)'], env: [{name: A, value: '1'}, {name: B, valueFrom: {fieldRef: {fieldPath: x}}}]";
    let mut conversion = convert_kubernetes(
        &[SourceFile { path: "a.yaml".into(), text: cron_job("", pod, container) }],
        "UTC",
        PodAction::Job,
    );
    assert_eq!(notes(&conversion), [""; 0]);
    let spec = json!({
        "hostNetwork": false, "terminationGracePeriodSeconds": 30,
        "volumes": [{ "name": "7", "secret": { "secretName": "tls", "defaultMode": 288 } }],
        "containers": [{ "args": ["$(B)"], "env": [{ "name": "B", "valueFrom": { "fieldRef": { "fieldPath": "x" } } }] }],
    });
    let expected = json!({ "type": "container", "image": "tool:1", "entrypoint": ["run"], "env": { "A": "1" }, "kubernetes": { "template": { "spec": spec } } });
    assert_eq!(conversion.tasks.remove(0).definition["action"], expected);
}

#[test]
fn a_no_break_space_is_named_with_its_line_whatever_the_line_ends() {
    let job = cron_job("", "", "");
    let text = format!("{job}---\n{}", job.replace("kind: ", "kind:\u{a0}"));
    for line_end in ["\n", "\r\n", "\r"] {
        let found = convert(&text.replace('\n', line_end));
        assert_eq!(found.tasks.len(), 1);
        assert!(notes(&found)[0].starts_with("a.yaml:9: column 6 has a no-break space"), "{:?}", found.notes);
    }
}
