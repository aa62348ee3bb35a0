//! Secrets as real programs encode them in output, and as real parsers decode them from request bodies.
//!
//! Requires bash, dash and coreutils. The cases for openssl, python3 and node are skipped where these are missing.

use std::io::Write as _;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{await_status, call, cancel, manual, run, script, with};
use crate::harness::development::Development;
use crate::harness::notice::is_installed;
use crate::harness::program::run_cli;
use crate::harness::raw_target::RawTarget;
use crate::harness::target::Target;
use crate::harness::wait::{eventually, until};
use crate::owner_rights::key;
use crate::test_results::deliver;

const PASSWORD: &str = "made-up-password-77";
/// Every encoder escapes some of it, and leaves the words `QZ…` between the escapes recognizable.
const AWKWARD: &str = "QZa b+QZc&d/QZ'e\"QZ<ü>QZ😀%41QZ$(x)!*~QZ";

#[track_caller]
fn put(api: &Api, name: &str, value: &str) {
    let body = json!({ "value": value }).to_string();
    let status = api.send("PUT", &format!("/api/secrets/{name}"), &[], Some(&body)).status;
    assert!(matches!(status, 200 | 201), "{status}");
}

/// Starts a script that has the secret `pw` in `$PW`, and returns the execution.
#[track_caller]
fn start(api: &Api, line: &str) -> String {
    let mut task = script("prints", &manual(), line);
    task["name"] = json!(format!("prints-{}", items(&api.get("/api/scheduled-tasks/?limit=1000")).len()));
    task["action"]["env"] = json!({ "PW": "{{secrets.pw}}", "PATH": std::env::var("PATH").expect("PATH") });
    run(api, &api.create_id(&task))
}

/// The lines that the program has written so far.
#[track_caller]
fn lines(api: &Api, execution: &str) -> Vec<String> {
    let chunks = items(&api.get(&format!("/api/executions/{execution}/logs?limit=1000")));
    chunks.iter().filter(|chunk| chunk["stream"] != "system").map(|chunk| text(chunk, "text")).collect()
}

#[track_caller]
fn output(api: &Api, line: &str) -> Vec<String> {
    let execution = start(api, &format!("set -e; {{ {line}\n}} 2>&1; echo END"));
    await_status(api, &execution, "succeeded");
    eventually("the output is stored", || {
        Some(lines(api, &execution).strip_suffix(&["END".to_owned()])?.to_vec())
    })
}

#[test]
fn a_literal_password_is_masked_in_the_output_and_not_exported_to_a_viewer() {
    let development = Development::start();
    let api = development.api();
    let mut task = script("dump", &manual(), r#"echo "$PGPASSWORD" --no-password --format custom"#);
    task["action"]["env"] = json!({ "PGPASSWORD": PASSWORD });
    let execution = run(&api, &api.create_id(&task));
    until("the output is stored", || lines(&api, &execution) == ["*** --no-password --format custom"]);

    let viewer = key(&api, "viewer", "viewer", json!({}));
    let shown = run_cli(&viewer, &["task", "show", "dump"], None).expect(0).out;
    assert!(shown.contains("masked as ***") && !shown.contains(PASSWORD), "{shown}");
    for words in [&["export"][..], &["task", "edit", "dump"]] {
        let refused = run_cli(&viewer, words, None).expect(1);
        assert!(refused.out.is_empty() && refused.err.contains("literal credentials: dump"), "{refused:?}");
    }
    assert!(run_cli(&api, &["export"], None).expect(0).out.contains(PASSWORD));
}

#[test]
fn base64_of_a_secret_is_masked_at_every_alignment_and_wrapping() {
    let development = Development::start();
    let api = development.api();
    put(&api, "pw", PASSWORD);
    assert_eq!(output(&api, r#"printf deploy:%s "$PW" | base64"#), ["ZGVwbG95O***"]);
    put(&api, "pw", &"long?>>~value".repeat(12));
    for encoder in ["base64", "base64 -w0", "openssl base64", "basenc --base64url"] {
        if !is_installed(encoder.split(' ').next().expect("a program")) {
            continue;
        }
        let line = format!(r#"for user in '' a ab; do printf %s "$user$PW" | {encoder}; echo; done"#);
        // These are the digits that hold only bits of `a` and `ab`.
        assert_eq!(output(&api, &line).concat().replace("***", ""), "YYW", "{encoder}");
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_secret_is_masked_as_real_programs_escape_it() {
    let development = Development::start();
    let api = development.api();
    let python = "import os, json, html, shlex, urllib.parse as u, xml.sax.saxutils as x; v = os.environ['PW']; \
        print(json.dumps(v), json.dumps(json.dumps(v)), u.quote(v), u.quote_plus(v), u.urlencode({'k': json.dumps(v)}), \
        html.escape(v), x.quoteattr(v), shlex.quote(v), repr(v), v.encode(), sep='\\n')";
    let node = "const v = process.env.PW; for (const it of [JSON.stringify(v), encodeURIComponent(v), encodeURI(v), \
        new URLSearchParams({v}).toString()]) console.log(it)";
    let mut programs = Vec::new();
    programs.extend(is_installed("python3").then(|| format!("python3 -c \"{python}\"")));
    programs.extend(is_installed("node").then(|| format!("node -e \"{node}\"")));
    for locale in ["C", "C.UTF-8"] {
        let trace = r#"-xc 'X=$PW; : "$PW" "key=$PW"'"#;
        let quote = r#"bash -c 'printf "%q\n" "$PW"; echo "${PW@Q}"; declare -p PW'"#;
        let commands =
            [&format!("bash {trace}"), &format!("dash {trace}"), quote, r#"env printf '%q\n' "$PW""#];
        programs.extend(commands.map(|command| format!("LC_ALL={locale} {command}")));
    }
    for value in [AWKWARD, "QZone\tü\nQZ\n'QZthree'", "'QZ\\n''QZ\\"] {
        put(&api, "pw", value);
        for program in &programs {
            let printed = output(&api, program).join("\n");
            assert!(
                printed.contains("***") && !printed.contains("QZ"),
                "{program} with {value:?}:\n{printed}"
            );
        }
    }
}

#[test]
fn a_secret_is_masked_across_line_splits_and_reads() {
    let development = Development::start();
    let api = development.api();
    put(&api, "pw", PASSWORD);
    let long = output(&api, r#"printf "%16380s%s\n" "" "$PW" > line; cat line"#);
    assert_eq!(long.concat().trim_start(), "***");
    let bytewise = r#"printf '%s\n' "$PW" | dd bs=1 status=none"#;
    assert_eq!(output(&api, bytewise), ["***"]);
    put(&api, "pw", &"0123456789abcdef".repeat(3 * 1024));
    assert_eq!(output(&api, r#"echo "<$PW>""#), ["<***>"], "the largest secret is longer than a line");
}

#[test]
fn output_is_live_and_a_secret_that_a_cancel_cuts_off_is_masked() {
    let development = Development::start();
    let api = development.api();
    put(&api, "pw", PASSWORD);
    let execution = start(&api, r#"printf '%s\nmade\nlast %.12s' "$PW" "$PW"; exec sleep 300"#);
    until("complete lines are shown while the program runs", || lines(&api, &execution) == ["***", "made"]);
    cancel(&api, &execution);
    let last = eventually("the last line is stored", || lines(&api, &execution).get(2).cloned());
    assert_eq!(last, "last ***");
}

#[test]
fn a_step_that_reads_a_masked_value_fails_and_names_it() {
    let development = Development::start();
    let api = development.api();
    put(&api, "pw", "hunter22");
    let reading = |field: &str| {
        let env = json!({ "VALUE": format!("{{{{steps.make.result.{field}}}}}") });
        json!({ "needs": "make", "env": env, "script": "echo \"$VALUE\"" })
    };
    let script = r#"printf 'url=u:%s@db\nrows=3\n' "$PW" > "$ESCAPEMENT_RESULT_FILE""#;
    let make = json!({ "env": { "PW": "{{secrets.pw}}" }, "script": script });
    let steps = json!({ "make": make, "count": reading("rows"), "connect": reading("url") });

    let id = run(&api, &api.create_id(&json!({ "name": "load", "steps": steps })));
    await_status(&api, &id, "failed");
    let all = api.all(&format!("/api/executions?run_id={id}"));
    let step = |name: &str| all.iter().find(|it| it["step"] == name).expect("a step");
    assert_eq!(step("count")["status"], "succeeded");
    assert!(text(step("connect"), "error").starts_with("cannot read `steps.make.result.url`"), "{all:?}");
}

#[test]
fn a_file_that_a_target_uploads_is_refused_if_it_has_an_undeclared_secret() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    put(&api, "pw", PASSWORD);
    for (number, (declared, status)) in
        [(json!([]), "failed"), (json!(["pw"]), "succeeded")].into_iter().enumerate()
    {
        let task = call(&format!("uploads-{number}"), &manual(), &target.url("/status/202"));
        let mut task = with(task, json!({ "retry": 1 }));
        let headers = json!({ "X-Key": "{{secrets.pw}}" });
        let fields =
            json!({ "completion": "callback", "headers": headers, "secrets_in_artifacts": declared });
        task["action"] = with(task["action"].clone(), fields);
        let id = run(&api, &api.create_id(&task));
        let call = eventually("the target is called", || target.calls().get(number).cloned());

        let attempt = json!({ "id": id, "lease_token": call.header("Escapement-Lease-Token") });
        let ended = deliver(&api.anonymous(), &attempt, &[("artifact", "trace.har", PASSWORD)]).expect(200);
        assert_eq!(ended["status"], status, "{ended}");
        assert_eq!(items(&api.get(&format!("/api/executions/{id}/artifacts"))).len(), number);
    }
}

#[test]
fn an_artifact_with_a_literal_credential_is_refused_unless_it_is_declared() {
    let development = Development::start();
    let api = development.api();
    let script = "export PGPASSWORD='Pg-s3cret-Pw9'; env | grep PG > env.txt";
    let task = |name: &str| json!({ "name": name, "script": script, "artifacts": ["env.txt"], "retry": 1 });
    let kept = |id: &str| items(&api.get(&format!("/api/executions/{id}/artifacts"))).len();

    let refused = run(&api, &api.create_id(&task("refused")));
    let failed = await_status(&api, &refused, "failed");
    assert!(text(&failed, "error").contains("`secrets_in_artifacts: [literal.PGPASSWORD]`"), "{failed}");
    assert_eq!(kept(&refused), 0);

    let declaring = with(task("declaring"), json!({ "secrets_in_artifacts": ["literal.PGPASSWORD"] }));
    let declared = run(&api, &api.create_id(&declaring));
    await_status(&api, &declared, "succeeded");
    assert_eq!(kept(&declared), 1);
}

#[test]
fn a_secret_is_masked_where_a_response_is_truncated() {
    let development = Development::start();
    let api = development.api();
    let value = "QZ".repeat(100);
    put(&api, "pw", &value);
    // The first body fits the read limit but not the result; the second one is cut by both.
    for (number, (padding, value)) in
        [(16_180, value.clone()), (15_900, "%51%5a".repeat(100))].iter().enumerate()
    {
        let body = format!("{}{value}", ".".repeat(*padding));
        let target = RawTarget::responding_with(format!(
            "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        ));
        let mut task = call(&format!("asks-{number}"), &manual(), &target.url());
        task["action"]["headers"] = json!({ "X-Key": "{{secrets.pw}}" });
        let execution = await_status(&api, &run(&api, &api.create_id(&task)), "succeeded");
        let mark = if execution["result"]["truncated"] == true { "$truncated" } else { "$masked" };
        assert_eq!(text(&execution["result"]["body"], mark).trim_start_matches('.'), "***");
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_progress_message_is_masked_whichever_node_receives_it() {
    let cluster = Cluster::start_steady();
    let target = Target::start();
    let api = cluster.any();
    put(&api, "pw", PASSWORD);
    let mut task = call("later", &manual(), &target.url("/status/202"));
    let fields = json!({ "completion": "callback", "headers": { "X-Key": "{{secrets.pw}}" } });
    task["action"] = with(task["action"].clone(), fields);
    let execution = run(&api, &api.create_id(&task));
    let call = eventually("the target is called", || target.calls().pop());
    for node in cluster.running() {
        let message = format!("{node} uses {PASSWORD}");
        let report = json!({ "lease_token": call.header("Escapement-Lease-Token"), "message": message });
        let reply =
            cluster.api(node).anonymous().post(&format!("/api/executions/{execution}/progress"), &report);
        assert_eq!(reply.expect(200)["progress"]["message"], format!("{node} uses ***"));
    }
}

/// Evaluates a Python expression of `body`.
fn decoded_by_python(expression: &str, body: &str) -> Value {
    let program = format!(
        "import sys, json, urllib.parse as u, xml.etree.ElementTree as x; body = sys.stdin.buffer.read(); \
         print(json.dumps({expression}))"
    );
    let mut python = Command::new("python3");
    let mut python =
        python.args(["-c", &program]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("python3");
    python.stdin.take().expect("a pipe").write_all(body.as_bytes()).expect("written");
    let output = python.wait_with_output().expect("it ends");
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("Python cannot decode {body}"))
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_receiver_decodes_the_exact_value_from_a_body() {
    if !is_installed("python3") {
        return;
    }
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    let value = format!("{AWKWARD}\r\n\t\\]]>");
    put(&api, "pw", &value);
    let cases = [
        (
            "application/x-www-form-urlencoded",
            json!("a=1&k={{secrets.pw}}"),
            "u.parse_qs(body.decode())['k'][0]",
        ),
        ("application/xml", json!("<a k=\"{{secrets.pw}}\"/>"), "x.fromstring(body).get('k')"),
        ("application/soap+xml; charset=utf-8", json!("<a>{{secrets.pw}}</a>"), "x.fromstring(body).text"),
        ("text/xml", json!("<a><![CDATA[{{secrets.pw}}]]></a>"), "x.fromstring(body).text"),
        ("application/vnd.api+json", json!({ "k": "{{secrets.pw}}" }), "json.loads(body)['k']"),
        ("application/json", json!("{\"k\": \"{{secrets.pw}}\"}\n"), "json.loads(body)['k']"),
        ("text/plain", json!("k={{secrets.pw}}"), "body.decode()[2:]"),
    ];
    for (number, (content_type, body, expression)) in cases.into_iter().enumerate() {
        let mut task = call(&format!("sends-{number}"), &manual(), &target.url("/ok"));
        let fields = json!({ "headers": { "Content-Type": content_type }, "body": body });
        task["action"] = with(task["action"].clone(), fields);
        await_status(&api, &run(&api, &api.create_id(&task)), "succeeded");
        assert_eq!(decoded_by_python(expression, &target.calls()[number].body), value, "{content_type}");
    }
}

#[test]
fn an_action_that_expands_too_far_fails_before_anything_is_called() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    put(&api, "pw", &"x".repeat(48 * 1024));
    let mut task =
        with(call("large", &manual(), &target.url("/ok")), json!({ "retry": { "max_attempts": 1 } }));
    task["action"]["body"] = json!(["{{secrets.pw}}".repeat(100)]);
    let failed = await_status(&api, &run(&api, &api.create_id(&task)), "failed");
    assert!(text(&failed, "error").contains("expand to more than 4194304 bytes"), "{failed}");
    assert!(target.calls().is_empty());
}
