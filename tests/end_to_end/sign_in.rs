//! Dashboard sign-in through an OIDC identity provider.

use std::fs;

use serde_json::json;

use crate::harness::api::{Api, Reply};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{manual, noop};
use crate::harness::wait::eventually;
use crate::identity_provider::{CLIENT, IdentityProvider};

/// The `name=value` part of a `Set-Cookie` header.
#[track_caller]
fn cookie(reply: &Reply) -> String {
    let cookie = reply.header("Set-Cookie").unwrap_or_else(|| panic!("a cookie in {reply:?}"));
    assert!(cookie.contains("; HttpOnly"), "{cookie}");
    cookie.split(';').next().unwrap_or_default().to_owned()
}

/// A cluster that is configured with an identity provider.
fn cluster_with(provider: &IdentityProvider) -> Cluster {
    let mut cluster = Cluster::start(1);
    assert_eq!(cluster.terminate(1), Some(0));
    let secret = cluster.scratch_dir().join("oidc.secret");
    fs::write(&secret, CLIENT.1).expect("written");
    let file = cluster.configuration();
    let text = fs::read_to_string(&file).expect("readable");
    let section = format!(
        "[oidc]\nissuer = \"{}\"\nclient_id = \"{}\"\nclient_secret_file = \"{}\"\nsubject_claim = \"email\"\n\
         tenant = \"acme\"\nroles_claim = \"groups\"\nroles = {{ operator = [\"platform\"] }}\n",
        provider.issuer(),
        CLIENT.0,
        secret.display(),
    );
    fs::write(&file, text + &section).expect("written");
    cluster.restart(1);
    cluster.await_ready();
    cluster
}

/// Follows the redirects to the provider and back, like a browser. Returns the cookie and the callback path.
#[track_caller]
fn visit(browser: &Api, provider: &IdentityProvider) -> (String, String) {
    let led = browser.send("GET", "/sign-in/provider", &[], None);
    assert_eq!(led.status, 303, "{led:?}");
    let to_provider = led.header("Location").expect("an address").to_owned();
    let path = to_provider.strip_prefix(&provider.issuer()).expect("the provider's").to_owned();
    let there = Api { address: provider.address, token: None };
    let back = there.send("GET", &path, &[], None).header("Location").expect("an address").to_owned();
    let here = format!("http://{}", browser.address);
    (cookie(&led), back.strip_prefix(&here).expect("this site").to_owned())
}

#[test]
fn a_user_is_signed_in_with_the_roles_of_their_groups() {
    let provider =
        IdentityProvider::start(json!({ "sub": "7", "email": "ada@x.example", "groups": ["platform"] }));
    let cluster = cluster_with(&provider);
    let admin = cluster.any();
    // Until a tenant has stored something, its sign-ins are events of the cluster.
    admin.create(&noop("a", &manual()));
    let browser = cluster.any().anonymous();
    let page = browser.send("GET", "/", &[], None).body;
    assert!(page.contains("href=\"/sign-in/provider\""), "{page}");

    let (kept, back) = visit(&browser, &provider);
    let elsewhere = browser.send("GET", &back, &[], None);
    assert!(elsewhere.body.contains("did not begin in this browser"), "{elsewhere:?}");
    let other = back.replace("state=", "state=x");
    let other = browser.send("GET", &other, &[("Cookie", &kept)], None);
    assert!(other.body.contains("did not begin in this browser"), "{other:?}");

    let signed_in = browser.send("GET", &back, &[("Cookie", &kept)], None);
    assert!(signed_in.header("Set-Cookie").is_some_and(|cookie| cookie.contains("SameSite=Strict")));
    let session = cookie(&signed_in);
    let tasks = browser.send("GET", "/tasks", &[("Cookie", &session)], None);
    assert!(tasks.status == 200 && tasks.body.contains("acme"), "{tasks:?}");
    let token = session.strip_prefix("escapement=").expect("the cookie with the token");
    let ada = admin.with_token(token);
    ada.send("POST", "/api/queues/suites/pause", &[], None).expect(200);
    ada.send("GET", "/api/secrets", &[], None).expect(403);
    let audited = eventually("the sign-in is recorded", || {
        let mut events = admin.all("/api/audit/events?limit=1000").into_iter();
        events.find(|event| event["type"] == "SignedIn")
    });
    assert_eq!(
        (&audited["actor"], &audited["data"]["with"]),
        (&json!("ada@x.example"), &json!("identity_provider"))
    );

    let again = browser.send("GET", &back, &[("Cookie", &kept)], None);
    assert!(
        again.status == 200 && again.body.contains("<h1>Sign in</h1>"),
        "a code is valid only once: {again:?}"
    );

    browser.send("POST", "/sign-out", &[("Cookie", &session)], None).expect(303);
    browser.send("GET", "/tasks", &[("Cookie", &session)], None).expect(303);
    ada.send("GET", "/api/queues", &[], None).expect(401);
}

#[test]
fn a_user_without_a_role_gets_an_error_page() {
    let provider = IdentityProvider::start(json!({ "email": "eve@x.example", "groups": ["sales"] }));
    let cluster = cluster_with(&provider);
    let browser = cluster.any().anonymous();
    let (kept, back) = visit(&browser, &provider);
    let refused = browser.send("GET", &back, &[("Cookie", &kept)], None);
    assert!(refused.body.contains("grants no role"), "{refused:?}");
    assert!(!refused.header("Set-Cookie").is_some_and(|cookie| cookie.starts_with("escapement=")));
}
