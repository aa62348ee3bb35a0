//! The OpenID Connect provider for dashboard sign-in.

use std::path::{Path, PathBuf};
use std::time::Duration;

use escapement_security::{CustomRoles, OpenId, Role, TenantMapping, is_safe};
use reqwest::Url;

use super::document::Section;
use super::error::ConfigFieldErrors;
use super::sections::Reader;
use super::value::Entry;

/// Default session lifetime.
const DEFAULT_SESSION: Duration = Duration::from_secs(8 * 60 * 60);
const SESSION_RANGE: std::ops::RangeInclusive<Duration> =
    Duration::from_secs(60)..=Duration::from_secs(30 * 24 * 60 * 60);

/// An identity provider and the location of this cluster's client secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OidcConfig {
    /// The provider, and what its claims mean.
    pub(crate) open_id: OpenId,
    /// The file with the secret, if there is one.
    pub(crate) client_secret_file: Option<PathBuf>,
    /// The scopes to request.
    pub scopes: Vec<String>,
}

/// Sign-in cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum OidcError {
    /// The secret cannot be read.
    #[error("oidc.client_secret_file: {}: {source}", path.display())]
    Secret {
        /// The file.
        path: PathBuf,
        /// Why it cannot be read.
        #[source]
        source: std::io::Error,
    },
    /// The HTTP client cannot be created.
    #[error("cannot create a client for the identity provider: {0}")]
    Client(#[from] reqwest::Error),
}

#[cfg(feature = "oidc")]
impl OidcConfig {
    /// Creates the provider's client without contacting it.
    ///
    /// # Errors
    /// [`OidcError`].
    pub fn load(&self) -> Result<escapement_http::IdentityProvider, OidcError> {
        let secret = self.client_secret_file.as_ref().map(|path| {
            let read = std::fs::File::open(path).and_then(escapement_formats::text::read);
            read.map(|text| text.trim().to_owned())
                .map_err(|source| OidcError::Secret { path: path.clone(), source })
        });
        Ok(escapement_http::IdentityProvider::new(self.open_id.clone(), secret.transpose()?)?
            .with_scopes(&self.scopes))
    }
}

/// Reads the section. Without it, users sign in with tokens only.
pub(super) fn read(
    section: &Section,
    directory: &Path,
    custom: &CustomRoles,
    signs: bool,
    errors: &mut ConfigFieldErrors,
) -> Option<OidcConfig> {
    const KEYS: [&str; 10] = [
        "issuer",
        "client_id",
        "client_secret_file",
        "scopes",
        "subject_claim",
        "tenant",
        "tenant_claim",
        "roles_claim",
        "roles",
        "session",
    ];
    if !KEYS.iter().any(|key| section.get(key).is_some()) {
        return None;
    }
    if !cfg!(feature = "oidc") {
        errors.add(
            &section.place,
            section.key("issuer"),
            "needs a program that was built with `--features oidc`",
        );
    }
    if !signs {
        let problem = "needs a signing key in security.jwt_key_file, which is used to issue session tokens";
        errors.add(&section.place, section.key("issuer"), problem);
    }
    let mut reader = Reader { section, errors };
    let address = "the https:// URL of an identity provider (http:// is allowed for loopback only)";
    let issuer = reader.required("issuer", address, |entry| {
        entry.text().filter(|text| Url::parse(text).is_ok_and(|url| is_safe(&url))).map(str::to_owned)
    });
    let non_empty = |entry: &Entry| entry.text().filter(|text| !text.is_empty()).map(str::to_owned);
    let client_id =
        reader.required("client_id", "this cluster's client id at the identity provider", non_empty);
    let client_secret_file = reader.file("client_secret_file", directory);
    let scopes = scopes(&mut reader);
    let subject_claim = reader.given("subject_claim", "the claim that identifies the user", non_empty);
    let everybody = reader.given("tenant", "the tenant of all users who sign in", non_empty);
    let claimed = reader.given("tenant_claim", "the claim that names the user's tenant", non_empty);
    let roles_claim =
        reader.given("roles_claim", "the claim that lists the user's roles or groups", non_empty);
    let session = reader.given("session", "a duration from 1m to 30d", |entry| {
        let length = escapement_formats::duration::parse_with_months(entry.text()?)?.time;
        SESSION_RANGE.contains(&length).then_some(length)
    });
    let roles = roles(section, custom, errors);
    let tenant = match (everybody, claimed) {
        (Some(tenant), None) => Some(TenantMapping::Everybody(tenant)),
        (None, Some(claim)) => Some(TenantMapping::Claim(claim)),
        _ => {
            let problem = "exactly one of this key and oidc.tenant_claim must be set";
            errors.add(&section.place, section.key("tenant"), problem);
            None
        }
    };
    let open_id = OpenId {
        issuer: issuer?,
        client_id: client_id?,
        subject_claim: subject_claim.unwrap_or_else(|| "sub".into()),
        tenant: tenant?,
        roles_claim: roles_claim.unwrap_or_else(|| "roles".into()),
        roles,
        session: session.unwrap_or(DEFAULT_SESSION),
    };
    Some(OidcConfig { open_id, client_secret_file, scopes })
}

/// Reads the scopes, each of which is one word (RFC 6749, 3.3).
fn scopes(reader: &mut Reader<'_>) -> Vec<String> {
    if reader.section.get("scopes").is_none() {
        return OpenId::DEFAULT_SCOPES.map(str::to_owned).into();
    }
    reader.list("scopes", "a list of scopes, such as [\"openid\", \"email\", \"groups\"]", |scope| {
        let is_allowed = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\\');
        let is_word = !scope.is_empty() && scope.bytes().all(is_allowed);
        if is_word { Ok(scope.to_owned()) } else { Err(format!("`{scope}` is not a single scope")) }
    })
}

/// Maps claim values to roles.
fn roles(
    section: &Section,
    custom: &CustomRoles,
    errors: &mut ConfigFieldErrors,
) -> Vec<(Role, Vec<String>)> {
    const KEY: &str = "roles";
    let allowed = "a list of the claim's values for each role, such as { admin = [\"platform-team\"] }";
    let named = Reader { section, errors }.given(KEY, allowed, |entry| {
        let named = entry.named_texts()?.into_iter();
        let owned = |texts: Vec<&str>| texts.into_iter().map(str::to_owned).collect::<Vec<String>>();
        Some(named.map(|(name, texts)| (name.to_owned(), owned(texts))).collect::<Vec<_>>())
    });
    let mut roles = Vec::new();
    for (name, values) in named.unwrap_or_default() {
        match custom.named(&name) {
            Ok(role) => roles.push((role, values)),
            Err(problem) => {
                if let Some(entry) = section.get(KEY) {
                    errors.add(&entry.place, section.key(KEY), problem);
                }
            }
        }
    }
    roles
}
