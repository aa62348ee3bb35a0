//! Reads when certificates and tokens expire, for warnings. It verifies nothing.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use escapement_base::timestamp::Timestamp;
use serde_json::Value;
use simple_asn1::ASN1Block;

/// How long before an expiry the warnings begin.
const NOTICE_MS: i64 = 30 * 24 * 3_600_000;

/// A warning if a certificate in a PEM file has expired or soon will.
#[must_use]
pub fn certificate_warning(file: &Path, now: Timestamp) -> Option<String> {
    warning(&format!("a certificate in {}", file.display()), of_certificates(file)?, NOTICE_MS, now)
}

/// When the first of the certificates in a PEM file expires.
#[must_use]
pub fn of_certificates(file: &Path) -> Option<Timestamp> {
    crate::certificates(file).ok()?.iter().filter_map(|der| not_after(der)).min()
}

/// When a JSON Web Token expires.
#[must_use]
pub fn of_token(token: &str) -> Option<Timestamp> {
    time_claim(token, "exp")
}

/// A warning if a token has expired or soon will. A short-lived one gets it only in the last tenth of its life.
#[must_use]
pub fn token_warning(token: &str, now: Timestamp) -> Option<String> {
    let end = of_token(token)?;
    let lifetime_ms = end.0.saturating_sub(time_claim(token, "iat")?.0);
    warning("the token", end, NOTICE_MS.min(lifetime_ms / 10), now)
}

fn warning(subject: &str, end: Timestamp, notice_ms: i64, now: Timestamp) -> Option<String> {
    let verb = if end < now { "expired" } else { "expires" };
    (end.0.saturating_sub(now.0) <= notice_ms).then(|| format!("{subject} {verb} at {end}"))
}

fn time_claim(token: &str, name: &str) -> Option<Timestamp> {
    let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    let claims: Value = serde_json::from_slice(&claims).ok()?;
    claims[name].as_i64()?.checked_mul(1_000).map(Timestamp)
}

fn not_after(der: &[u8]) -> Option<Timestamp> {
    let blocks = simple_asn1::from_der(der).ok()?;
    let signed = elements(blocks.first()?).first()?;
    // The validity is the only field that holds times (RFC 5280, 4.1).
    elements(signed).iter().find_map(|field| match elements(field) {
        [_, ASN1Block::UTCTime(_, end) | ASN1Block::GeneralizedTime(_, end)] => {
            Some(Timestamp(end.assume_utc().unix_timestamp() * 1_000))
        }
        _ => None,
    })
}

fn elements(block: &ASN1Block) -> &[ASN1Block] {
    if let ASN1Block::Sequence(_, elements) = block { elements } else { &[] }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_gets_a_warning_thirty_days_ahead_in_both_encodings_of_time() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let key = rcgen::KeyPair::generate().expect("a key");
        for year in [2037, 2051] {
            let mut params = rcgen::CertificateParams::default();
            params.not_after = rcgen::date_time_ymd(year, 1, 1);
            std::fs::write(&file, params.self_signed(&key).expect("signed").pem()).expect("written");

            let first = params.not_after.unix_timestamp() * 1_000 - NOTICE_MS;
            assert_eq!(certificate_warning(file.path(), Timestamp(first - 1)), None);
            assert!(certificate_warning(file.path(), Timestamp(first)).is_some());
        }
    }

    #[test]
    fn a_short_lived_token_gets_a_warning_only_near_its_end() {
        let token = format!("a.{}.c", URL_SAFE_NO_PAD.encode(r#"{"iat":0,"exp":100}"#));
        assert_eq!(token_warning(&token, Timestamp(89_000)), None);
        assert!(token_warning(&token, Timestamp(90_000)).is_some());
        assert_eq!(of_token("an API key"), None);
    }
}
