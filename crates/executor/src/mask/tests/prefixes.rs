//! Values that are cut short.

use super::*;

const TOKEN: &str = "made-up-0123456789-token-abcdefghij";

#[test]
fn every_long_prefix_is_masked_and_no_short_one() {
    for length in 1..=TOKEN.len() {
        let text = format!("<{}...>", &TOKEN[..length]);
        let expected = if length < PREFIX_BYTES_MIN { &text } else { "<***...>" };
        assert_eq!(masked(&[TOKEN], &text), expected);
    }
}

#[test]
fn a_prefix_is_masked_in_encodings_and_in_each_line() {
    assert_eq!(masked(&[TOKEN], &TOKEN[..20].replace('-', "%2D")), "***");
    assert_eq!(masked(&[TOKEN], &STANDARD.encode(TOKEN)[..24]), "***");
    assert_eq!(masked(&[&format!("first\n{TOKEN}")], &format!("<{}>", &TOKEN[..20])), "<***>");
}

#[test]
fn a_prefix_ends_between_characters() {
    assert_eq!(masked(&["0123456789abcdefgü-rest"], "0123456789abcdefgä"), "***ä");
}

#[test]
fn the_public_start_of_a_value_does_not_count() {
    let claims = "eyJhbGciOiJSUzI1NiIsInR5cCI6IkpXVCJ9.eyJpc3MiOiJodHRwczovL2EuZXhhbXBsZSJ9.";
    for public in [
        "https://hooks.shop.example:8443",
        "jdbc:postgresql://db.shop.example",
        "-----BEGIN OPENSSH PRIVATE KEY-----",
        claims,
        &format!("Bearer {claims}"),
    ] {
        let value = format!("{public}{}{TOKEN}", if public.contains("://") { "/" } else { "" });
        let long = public.len() + PREFIX_BYTES_MIN;
        assert_eq!(masked(&[&value], &value[..long - 1]), value[..long - 1]);
        assert_eq!(masked(&[&value], &value[..long]), "***");
    }

    let url = "postgres://app:made-up-password@db.shop.example/app";
    assert_eq!(masked(&[url], "postgres://app:made-up-pass"), "***", "a password is not public");
    let key = format!("-----BEGIN RSA PRIVATE KEY-----\n{TOKEN}\n-----END RSA PRIVATE KEY-----");
    let other = "-----BEGIN RSA PUBLIC KEY-----\nother\n-----END RSA PUBLIC KEY-----";
    assert_eq!(masked(&[&key], other), other);
}

#[test]
fn a_result_with_another_url_of_the_same_host_stays_readable() {
    let mask = Mask::of([format!("https://hooks.shop.example/api/v2/{TOKEN}").as_str()]);
    let end = |url: &str| AttemptEnd::Succeeded { result: Some(format!(r#"{{"url":{url}}}"#)) };
    let other = end(r#""https://hooks.shop.example/api/v2/messages/7""#);
    assert_eq!(mask.finished(other.clone().into()).end, other);

    let cut = end(r#""https://hooks.shop.example/api/v2/made-up-01234""#);
    assert_eq!(mask.finished(cut.into()).end, end(r#"{"$masked":"***"}"#));
}

#[test]
fn a_prefix_of_another_value_is_masked_inside_a_partial_match() {
    let outer = format!("https://{TOKEN}.example/path");
    assert_eq!(masked(&[&outer, TOKEN], &outer[..30]), "https://***");
}
