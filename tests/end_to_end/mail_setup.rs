//! Setting up mail on a development node, and the warning while that is not done.

use std::fs;

use serde_json::json;

use crate::harness::development::Development;
use crate::harness::mail::MailServer;
use crate::harness::program::run_cli;

const PUT: [&str; 5] = ["notification", "put", "ops", "--email", "ops@example.com"];

#[test]
fn saving_an_email_channel_warns_until_a_file_names_a_mail_server() {
    let mut development = Development::start();
    let api = development.api();
    let saved = run_cli(&api, &PUT, None).expect(0);
    assert!(saved.err.starts_with("warning: /channel: no mail is sent"), "{saved:?}");

    let queue = json!({ "type": "queue", "queue": "pages" });
    let email = json!({ "type": "email", "to": ["lead@example.com"] });
    let steps = json!([{ "after": "5m", "channel": queue }, { "after": "10m", "channel": email }]);
    let put = |body: String| api.send("PUT", "/api/notifications/ops", &[], Some(&body)).expect(200);
    let escalating = put(json!({ "channel": queue, "escalate": steps }).to_string());
    let warnings = escalating["warnings"].as_array().expect("a list");
    assert!(warnings.len() == 1 && warnings[0].to_string().contains("/escalate/1/channel: "), "{warnings:?}");
    // A client may send a response back.
    put(escalating.to_string());
    assert_eq!(put(json!({ "channel": queue }).to_string()).get("warnings"), None);

    let server = MailServer::start();
    let file = development.scratch_dir().join("dev.toml");
    let text = format!("[email]\nserver = \"{}\"\nfrom = \"escapement@example.com\"\n", server.url());
    fs::write(&file, text).expect("written");
    development.node.kill();
    development.restart_as(|mut command| {
        command.arg("--config").arg(&file);
        command
    });
    let api = development.api();
    assert_eq!(run_cli(&api, &PUT, None).expect(0).err, "");
    run_cli(&api, &["notification", "test", "ops"], None).expect(0);
    assert_eq!(server.mails().len(), 1);
}
