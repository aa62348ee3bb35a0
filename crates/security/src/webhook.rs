//! Authenticates inbound webhooks as GitHub, GitLab, Bitbucket, Slack, Stripe and Standard Webhooks specify.
//!
//! Invariant: secrets and signatures are compared in constant time, and errors contain neither.

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use escapement_base::timestamp::Timestamp;
use escapement_domain::starts::hook::Verification;
use ring::hmac;
use ring::signature::{ED25519, ED25519_PUBLIC_KEY_LEN, UnparsedPublicKey};

/// How far a signed timestamp may be from this node's clock. The senders' libraries use the same value.
const TOLERANCE_SECONDS: u64 = 300;
/// The signatures of one request that are checked. Each costs a pass over the body.
const SIGNATURES_MAX: usize = 8;
const SECRET_PREFIX: &str = "whsec_";
const PUBLIC_KEY_PREFIX: &str = "whpk_";
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// The names of the headers of Standard Webhooks.
#[derive(Clone, Copy)]
struct StandardHeaders {
    id: &'static str,
    timestamp: &'static str,
    signature: &'static str,
}

const WEBHOOK_HEADERS: StandardHeaders =
    StandardHeaders { id: "webhook-id", timestamp: "webhook-timestamp", signature: "webhook-signature" };
/// Svix signs in the same way, but uses the standard names only for some of its customers.
const SVIX_HEADERS: StandardHeaders =
    StandardHeaders { id: "svix-id", timestamp: "svix-timestamp", signature: "svix-signature" };

/// A request from a sender of webhooks.
#[derive(Clone, Copy)]
pub struct WebhookRequest<'a> {
    /// The names and values of its headers.
    pub headers: &'a [(&'a str, &'a str)],
    /// Its body, as it was received.
    pub body: &'a [u8],
}

/// Why a request is not authentic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WebhookError {
    /// A header is missing or cannot be read.
    #[error(
        "the header {0} is missing or malformed: check the hook's `verify`, and that the sender has a secret"
    )]
    Header(&'static str),
    /// No signature or token matches.
    #[error("the header {0} does not match: check that the sender and the hook have the same secret")]
    Mismatch(&'static str),
    /// The signed timestamp is too far from the node's clock.
    #[error("the signed timestamp is more than {TOLERANCE_SECONDS} seconds from this node's clock")]
    Timestamp,
    /// The secret is not a key of Standard Webhooks.
    #[error(
        "the secret must be `whsec_` followed by Base64, or `whpk_` followed by an Ed25519 public key in Base64"
    )]
    Secret,
}

/// A key of Standard Webhooks.
enum StandardKey {
    Symmetric(hmac::Key),
    Public(Vec<u8>),
}

impl StandardKey {
    fn parse(secret: &str) -> Result<Self, WebhookError> {
        let decoded = |text: &str| BASE64.decode(text).ok().filter(|bytes| !bytes.is_empty());
        let key = match secret.strip_prefix(PUBLIC_KEY_PREFIX) {
            Some(text) => decoded(text).filter(|key| key.len() == ED25519_PUBLIC_KEY_LEN).map(Self::Public),
            None => decoded(secret.strip_prefix(SECRET_PREFIX).unwrap_or(secret))
                .map(|key| Self::Symmetric(hmac_key(&key))),
        };
        key.ok_or(WebhookError::Secret)
    }

    /// The prefix of the signatures that it verifies.
    fn prefix(&self) -> &'static str {
        match self {
            Self::Symmetric(_) => "v1,",
            Self::Public(_) => "v1a,",
        }
    }

    fn verifies(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            Self::Symmetric(key) => hmac::verify(key, message, signature).is_ok(),
            Self::Public(key) => UnparsedPublicKey::new(&ED25519, key).verify(message, signature).is_ok(),
        }
    }
}

/// Whether a secret is used as Standard Webhooks specifies. GitLab's signing tokens are.
fn is_standard(verify: Verification, secret: &str) -> bool {
    verify == Verification::Standard || verify == Verification::Gitlab && secret.starts_with(SECRET_PREFIX)
}

/// Checks that a secret has the form that the sender uses.
///
/// # Errors
/// [`WebhookError::Secret`].
pub fn check_secret(verify: Verification, secret: &str) -> Result<(), WebhookError> {
    if is_standard(verify, secret) { StandardKey::parse(secret).map(drop) } else { Ok(()) }
}

impl<'a> WebhookRequest<'a> {
    /// The first value of a header, unless it is empty.
    #[must_use]
    pub fn header(self, name: &str) -> Option<&'a str> {
        let found = self.headers.iter().find(|(other, _)| other.eq_ignore_ascii_case(name));
        found.map(|(_, value)| *value).filter(|value| !value.is_empty())
    }

    /// The message id of Standard Webhooks. It is the id that their signature must cover.
    #[must_use]
    pub fn standard_id(self) -> Option<&'a str> {
        self.header(self.standard_headers().id)
    }

    /// The id selects all three names, so that an id which was added to a signed request cannot make it a new delivery.
    fn standard_headers(self) -> StandardHeaders {
        let is_svix = self.header(WEBHOOK_HEADERS.id).is_none() && self.header(SVIX_HEADERS.id).is_some();
        if is_svix { SVIX_HEADERS } else { WEBHOOK_HEADERS }
    }

    /// Checks that the sender knows the secret.
    ///
    /// # Errors
    /// [`WebhookError`].
    pub fn verify(self, verify: Verification, secret: &str, now: Timestamp) -> Result<(), WebhookError> {
        match verify {
            Verification::Github => self.verify_hub("X-Hub-Signature-256", secret),
            Verification::Bitbucket(_) => self.verify_hub("X-Hub-Signature", secret),
            Verification::Slack(_) => self.verify_slack(secret, now),
            Verification::Gitlab if !is_standard(verify, secret) => self.verify_gitlab_token(secret),
            Verification::Gitlab | Verification::Standard => self.verify_standard(secret, now),
            Verification::Stripe => self.verify_stripe(secret, now),
            Verification::None => Ok(()),
        }
    }

    fn required(self, name: &'static str) -> Result<&'a str, WebhookError> {
        self.header(name).ok_or(WebhookError::Header(name))
    }

    fn verify_hub(self, header: &'static str, secret: &str) -> Result<(), WebhookError> {
        self.verify_hex(header, "sha256=", secret, self.body)
    }

    fn verify_slack(self, secret: &str, now: Timestamp) -> Result<(), WebhookError> {
        const TIMESTAMP: &str = "X-Slack-Request-Timestamp";
        let timestamp = self.required(TIMESTAMP)?;
        check_timestamp(TIMESTAMP, timestamp, now)?;
        let message = [b"v0:", timestamp.as_bytes(), b":", self.body].concat();
        self.verify_hex("X-Slack-Signature", "v0=", secret, &message)
    }

    fn verify_hex(
        self,
        header: &'static str,
        prefix: &str,
        secret: &str,
        message: &[u8],
    ) -> Result<(), WebhookError> {
        let signature = self.required(header)?.strip_prefix(prefix).and_then(from_hex);
        let signature = signature.ok_or(WebhookError::Header(header))?;
        hmac::verify(&hmac_key(secret.as_bytes()), message, &signature)
            .map_err(|_| WebhookError::Mismatch(header))
    }

    fn verify_gitlab_token(self, secret: &str) -> Result<(), WebhookError> {
        const HEADER: &str = "X-Gitlab-Token";
        // Comparing codes instead of the tokens also hides the secret's length.
        let key = hmac_key(secret.as_bytes());
        let expected = hmac::sign(&key, secret.as_bytes());
        hmac::verify(&key, self.required(HEADER)?.as_bytes(), expected.as_ref())
            .map_err(|_| WebhookError::Mismatch(HEADER))
    }

    fn verify_stripe(self, secret: &str, now: Timestamp) -> Result<(), WebhookError> {
        const HEADER: &str = "Stripe-Signature";
        let items = self.required(HEADER)?.split(',').map(str::trim);
        let timestamp = items.clone().find_map(|item| item.strip_prefix("t=")).unwrap_or_default();
        check_timestamp(HEADER, timestamp, now)?;
        let message = [timestamp.as_bytes(), b".", self.body].concat();
        let key = hmac_key(secret.as_bytes());
        // Other schemes, such as the `v0` of test events, must not be accepted.
        let signatures = items.filter_map(|item| from_hex(item.strip_prefix("v1=")?));
        let is_signed =
            signatures.take(SIGNATURES_MAX).any(|signature| hmac::verify(&key, &message, &signature).is_ok());
        is_signed.then_some(()).ok_or(WebhookError::Mismatch(HEADER))
    }

    fn verify_standard(self, secret: &str, now: Timestamp) -> Result<(), WebhookError> {
        let names = self.standard_headers();
        let items = self.required(names.signature)?.split(' ');
        let id = self.required(names.id)?;
        let timestamp = self.required(names.timestamp)?;
        check_timestamp(names.timestamp, timestamp, now)?;
        let key = StandardKey::parse(secret)?;
        let message = [id.as_bytes(), b".", timestamp.as_bytes(), b".", self.body].concat();
        let signatures = items.filter_map(|item| BASE64.decode(item.strip_prefix(key.prefix())?).ok());
        let is_signed = signatures.take(SIGNATURES_MAX).any(|signature| key.verifies(&message, &signature));
        is_signed.then_some(()).ok_or(WebhookError::Mismatch(names.signature))
    }
}

fn hmac_key(secret: &[u8]) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, secret)
}

fn check_timestamp(header: &'static str, seconds: &str, now: Timestamp) -> Result<(), WebhookError> {
    let seconds: i64 = seconds.parse().map_err(|_| WebhookError::Header(header))?;
    (seconds.abs_diff(now.0 / 1_000) <= TOLERANCE_SECONDS).then_some(()).ok_or(WebhookError::Timestamp)
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let byte = |pair: &[u8]| u8::try_from(digit(pair.first()?)? * 16 + digit(pair.get(1)?)?).ok();
    text.as_bytes().chunks(2).map(byte).collect()
}

#[cfg(test)]
mod tests {
    use escapement_base::codec::Since;
    use escapement_domain::messages::record::Hash;
    use ring::signature::{Ed25519KeyPair, KeyPair as _};

    use super::*;

    const NOW: Timestamp = Timestamp(1_700_000_000_000);
    /// The key `key`.
    const SECRET: &str = "whsec_a2V5";

    fn verify(scheme: Verification, secret: &str, headers: &[(&str, &str)]) -> Result<(), WebhookError> {
        WebhookRequest { headers, body: b"Hello, World!" }.verify(scheme, secret, NOW)
    }

    fn sign(key: &str, prefix: &str) -> Hash {
        let code = hmac::sign(&hmac_key(key.as_bytes()), format!("{prefix}Hello, World!").as_bytes());
        Hash(code.as_ref().try_into().expect("32 bytes"))
    }

    fn standard(scheme: Verification, secret: &str, id: &str, signature: &str) -> Result<(), WebhookError> {
        let timestamp = ("webhook-timestamp", "1700000000");
        verify(scheme, secret, &[("webhook-id", id), timestamp, ("webhook-signature", signature)])
    }

    #[test]
    fn the_example_in_the_github_documentation_is_accepted() {
        let name = "X-Hub-Signature-256";
        let good = "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17";
        let github = |secret, signature| verify(Verification::Github, secret, &[(name, signature)]);
        let secret = "It's a Secret to Everybody";
        assert_eq!(github(secret, good), Ok(()));
        assert_eq!(github("another", good), Err(WebhookError::Mismatch(name)));
        for truncated in [&good[..39], "sha256="] {
            assert_eq!(github(secret, truncated), Err(WebhookError::Mismatch(name)));
        }
        for malformed in ["", &good[7..], &good[..70], "sha256=ü"] {
            assert_eq!(github(secret, malformed), Err(WebhookError::Header(name)));
        }
    }

    #[test]
    fn the_example_in_the_bitbucket_documentation_is_accepted() {
        let headers =
            [("X-Hub-Signature", "sha256=a4771c39fbe90f317c7824e83ddef3caae9cb3d976c214ace1f2937e133263c9")];
        let bitbucket = |body| {
            WebhookRequest { headers: &headers, body }.verify(
                Verification::Bitbucket(Since),
                "It's a Secret to Everybody",
                NOW,
            )
        };
        assert_eq!(
            [bitbucket(b"Hello World!"), bitbucket(b"Hello")],
            [Ok(()), Err(WebhookError::Mismatch("X-Hub-Signature"))]
        );
    }

    #[test]
    fn slack_signs_a_recent_timestamp() {
        let slack = |sent: &str, signed: &str| {
            let signature = format!("v0={}", sign("key", &format!("v0:{signed}:")));
            let headers = [("X-Slack-Request-Timestamp", sent), ("X-Slack-Signature", &signature)];
            verify(Verification::Slack(Since), "key", &headers)
        };
        assert_eq!(slack("1700000000", "1700000000"), Ok(()));
        assert_eq!(slack("1700000000", "1600000000"), Err(WebhookError::Mismatch("X-Slack-Signature")));
        assert_eq!(slack("1600000000", "1600000000"), Err(WebhookError::Timestamp));
    }

    #[test]
    fn stripe_needs_one_v1_signature_within_the_tolerance() {
        let stripe = |scheme: &str, offset: i64| {
            let at = NOW.0 / 1_000 + offset;
            let header =
                format!("t={at},v1={},{scheme}={}", sign("old", ""), sign(SECRET, &format!("{at}.")));
            verify(Verification::Stripe, SECRET, &[("stripe-signature", &header)])
        };
        assert_eq!([stripe("v1", -300), stripe("v1", 300)], [Ok(()); 2]);
        assert_eq!([stripe("v1", -301), stripe("v1", 301)], [Err(WebhookError::Timestamp); 2]);
        assert_eq!(stripe("v0", 0), Err(WebhookError::Mismatch("Stripe-Signature")));
    }

    #[test]
    fn a_standard_signature_covers_the_id() {
        let signatures = format!("v1,AAAA v2,x v1,{}", BASE64.encode(sign("key", "a.1700000000.").0));
        for scheme in [Verification::Standard, Verification::Gitlab] {
            assert_eq!(standard(scheme, SECRET, "a", &signatures), Ok(()));
            assert!(standard(scheme, SECRET, "b", &signatures).is_err());
        }
    }

    #[test]
    fn the_headers_of_svix_are_accepted_but_not_mixed_with_the_standard_ones() {
        let signature = format!("v1,{}", BASE64.encode(sign("key", "a.1700000000.").0));
        let signed_id = |headers: &[(&str, &str)]| {
            let id = WebhookRequest { headers, body: b"" }.standard_id().map(str::to_owned);
            verify(Verification::Standard, SECRET, headers).map(|()| id)
        };
        let svix =
            [("svix-id", "a"), ("svix-timestamp", "1700000000"), ("svix-signature", signature.as_str())];
        assert_eq!(signed_id(&svix), Ok(Some("a".to_owned())));
        assert_eq!(
            signed_id(&[("svix-id", "b"), svix[1], svix[2]]),
            Err(WebhookError::Mismatch("svix-signature"))
        );

        let added = [("webhook-id", "b"), svix[0], svix[1], svix[2]];
        assert_eq!(signed_id(&added), Err(WebhookError::Header("webhook-signature")));
        let timestamp = ("webhook-timestamp", "1700000000");
        assert_eq!(signed_id(&[svix[0], timestamp, svix[2]]), Err(WebhookError::Header("svix-timestamp")));
        let added =
            [("svix-id", "b"), ("webhook-id", "a"), timestamp, ("webhook-signature", signature.as_str())];
        assert_eq!(signed_id(&added), Ok(Some("a".to_owned())));
    }

    #[test]
    fn a_public_key_verifies_only_asymmetric_signatures() {
        let pair = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).expect("a key");
        let secret = format!("whpk_{}", BASE64.encode(pair.public_key()));
        let message = b"a.1700000000.Hello, World!";
        let signature = format!("v1a,{}", BASE64.encode(pair.sign(message)));
        assert_eq!(standard(Verification::Standard, &secret, "a", &signature), Ok(()));
        assert!(standard(Verification::Standard, &secret, "b", &signature).is_err());
        let symmetric = BASE64.encode(hmac::sign(&hmac_key(pair.public_key().as_ref()), message));
        assert!(standard(Verification::Standard, &secret, "a", &format!("v1,{symmetric}")).is_err());
    }

    #[test]
    fn a_gitlab_token_must_be_equal_and_does_not_replace_a_signature() {
        let gitlab = |secret, token| verify(Verification::Gitlab, secret, &[("x-gitlab-token", token)]);
        assert_eq!(gitlab("token", "token"), Ok(()));
        assert_eq!(gitlab("token", "toke"), Err(WebhookError::Mismatch("X-Gitlab-Token")));
        assert_eq!(gitlab(SECRET, SECRET), Err(WebhookError::Header("webhook-signature")));
    }
}
