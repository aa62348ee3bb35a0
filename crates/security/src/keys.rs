//! Keys that sign and verify tokens, loaded from a file.
//!
//! Invariant: the algorithms that a key accepts are fixed by its type when it is loaded. A token can only
//! choose among them, so `none` and algorithm confusion (a public key used as an HMAC secret) are impossible.
//! Does not contain: fetching keys over the network, or reloading files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use escapement_domain::messages::record::Hash;
use escapement_formats::text;
use futures::future::BoxFuture;
use hkdf::Hkdf;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, KeyAlgorithm};
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, Validation};
use parking_lot::RwLock;
use serde::de::DeserializeOwned;
use sha2::Sha256;

use super::jwt_provider::install_jwt_provider;
use super::permission::CustomRoles;
use super::token::{MintError, ReceivedClaims, TokenError};
use crate::reloadable::Reloadable;

/// Minimum size of an HS256 secret: the size of the hash (RFC 7518, 3.2).
const SECRET_BYTES_MIN: usize = 32;
/// Length of a 32-byte Ed25519 public key in unpadded base64.
const ED25519_BASE64_CHARS: usize = 43;
/// Minimum size of an RSA modulus (RFC 7518, 3.3).
const RSA_BITS_MIN: usize = 2_048;
/// Maximum size of a key file or key set.
pub const KEY_BYTES_MAX: u64 = 1024 * 1024;
/// Capacity of the cache of verified tokens.
const VERIFIED_MAX: usize = 1_024;

const RSA_ALGORITHMS: [Algorithm; 6] = [
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
];

/// The token keys of a cluster. Cloning is cheap.
#[derive(Clone)]
pub struct Keys {
    /// Shared by every clone, so that newer keys reach all of them.
    active: Arc<RwLock<ActiveKeys>>,
    /// Shared by every clone, like the keys.
    pub(crate) trusted: Reloadable<TrustSettings>,
    initial_roles: Arc<CustomRoles>,
    renewal: Option<KeyRefresh>,
}

/// Fetches newer keys and installs them. Resolves when that is done or is not possible now.
pub type KeyRefresh = Arc<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

#[derive(Clone)]
struct ActiveKeys {
    verifying: Arc<[VerifyingKey]>,
    signing: Option<Arc<SigningKey>>,
    /// The claims of tokens that these keys have verified, by token digest.
    verified: Arc<RwLock<BTreeMap<Hash, ReceivedClaims>>>,
}

/// Which tokens are accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrustSettings {
    /// The `iss` that a token must have; any if absent.
    pub issuer: Option<String>,
    /// The `aud` that a token must include; any if absent.
    pub audience: Option<String>,
    /// Custom roles that tokens may have in addition to the built-in ones.
    pub roles: CustomRoles,
}

struct VerifyingKey {
    id: Option<String>,
    key: DecodingKey,
    validation: Validation,
}

struct SigningKey {
    key: EncodingKey,
    algorithm: Algorithm,
    /// The root from which secrets for other purposes are derived.
    root: Hkdf<Sha256>,
}

impl SigningKey {
    fn new(key: EncodingKey, algorithm: Algorithm, material: &[u8]) -> Arc<Self> {
        Arc::new(Self { key, algorithm, root: Hkdf::new(None, material) })
    }
}

impl std::fmt::Debug for Keys {
    /// Shows algorithms, never key material.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let ActiveKeys { verifying, signing, .. } = self.active();
        let algorithms: Vec<_> = verifying.iter().flat_map(|key| &key.validation.algorithms).collect();
        formatter
            .debug_struct("Keys")
            .field("checks", &algorithms)
            .field("signs", &signing.is_some())
            .finish()
    }
}

/// Why a key file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The file cannot be read.
    #[error("cannot read the key file {}: {source}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// The file holds no valid key.
    #[error("invalid key file {}: {fault}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        #[source]
        fault: InvalidKey,
    },
}

/// Why a key is invalid.
#[derive(Debug, thiserror::Error)]
pub enum InvalidKey {
    /// The secret is too short.
    #[error(
        "the secret has {0} bytes; HS256 requires at least {SECRET_BYTES_MIN} (try `openssl rand -hex 32`)"
    )]
    ShortSecret(usize),
    /// The RSA key is too short.
    #[error("the RSA key has {0} bits; at least {RSA_BITS_MIN} are needed")]
    ShortRsa(usize),
    /// The Ed25519 key has the wrong length.
    #[error("the `x` of an Ed25519 key must have 43 base64url characters")]
    Ed25519,
    /// The PEM holds no supported key.
    #[error(
        "the PEM data holds no RSA, P-256, P-384 or Ed25519 key in PKCS#8 (or PKCS#1 for RSA); convert \
         other formats with `openssl pkcs8 -topk8 -nocrypt`. An RSA signing key must have 2048, 3072 \
         or 4096 bits"
    )]
    Pem,
    /// It is not a key set.
    #[error("not a JSON Web Key Set with at least one supported signing key: {0}")]
    KeySet(String),
}

impl Keys {
    fn new(verifying: Vec<VerifyingKey>, signing: Option<Arc<SigningKey>>) -> Self {
        install_jwt_provider();
        let active = ActiveKeys { verifying: verifying.into(), signing, verified: Arc::default() };
        Self {
            active: Arc::new(RwLock::new(active)),
            trusted: Reloadable::default(),
            initial_roles: Arc::default(),
            renewal: None,
        }
    }

    /// An empty key set, which rejects every token.
    #[must_use]
    pub fn none() -> Self {
        Self::verifying_only(Vec::new())
    }

    fn active(&self) -> ActiveKeys {
        self.active.read().clone()
    }

    /// The custom roles that were given to [`Keys::trusting`]. A reload changes only [`Keys::current_roles`].
    #[must_use]
    pub fn roles(&self) -> &CustomRoles {
        &self.initial_roles
    }

    /// The roles that tokens may have now, beside the built-in ones.
    #[must_use]
    pub fn current_roles(&self) -> CustomRoles {
        self.trusted.get().roles.clone()
    }

    /// Changes the issuer, the audience and the roles in every clone.
    pub fn set_trusted(&self, trusted: TrustSettings) {
        self.trusted.set(trusted);
    }

    /// Restricts the keys to tokens of one issuer or for one audience.
    #[must_use]
    pub fn trusting(self, trusted: TrustSettings) -> Self {
        Self { initial_roles: Arc::new(trusted.roles.clone()), trusted: Reloadable::new(trusted), ..self }
    }

    /// Sets the function that refreshes the keys when a token has an unknown key id.
    #[must_use]
    pub fn renewed_by(self, renewal: KeyRefresh) -> Self {
        Self { renewal: Some(renewal), ..self }
    }

    /// Waits for a refresh if the token has an unknown key id.
    pub async fn await_key_of(&self, token: &str) {
        let Some(renewal) = &self.renewal else { return };
        let Ok(header) = jsonwebtoken::decode_header(token) else { return };
        if self.active().verifying.iter().all(|key| key.has_other_id(header.kid.as_ref())) {
            renewal().await;
        }
    }

    /// Replaces the signing and verification keys in every clone. Nothing else changes.
    pub fn replace(&self, newer: &Self) {
        *self.active.write() = ActiveKeys { verified: Arc::default(), ..newer.active() };
    }

    /// Loads an HS256 secret, or a private or public key in PEM.
    ///
    /// # Errors
    /// [`KeyError`], which names the file and what is wrong with it.
    pub fn load(path: &Path) -> Result<Self, KeyError> {
        Self::from_bytes(&read(path)?)
            .map_err(|error| KeyError::File { path: path.to_path_buf(), fault: error })
    }

    /// Loads a JSON Web Key Set. Its keys only verify tokens.
    ///
    /// # Errors
    /// As [`Keys::load`].
    pub fn load_key_set(path: &Path) -> Result<Self, KeyError> {
        Self::from_key_set(&read(path)?)
            .map_err(|error| KeyError::File { path: path.to_path_buf(), fault: error })
    }

    /// Parses a key file: PEM if it has a PEM header, and otherwise an HS256 secret.
    ///
    /// Surrounding white space and a byte-order mark are not part of a text secret, since editors and shells
    /// add them. A token that was signed with them included is still accepted.
    ///
    /// # Errors
    /// [`InvalidKey`], which says what is wrong.
    pub fn from_bytes(contents: &[u8]) -> Result<Self, InvalidKey> {
        let text = text::decode(contents).unwrap_or_default();
        let text = text.trim_ascii().as_bytes();
        if text.starts_with(b"-----BEGIN ") {
            return Self::from_pem(text);
        }
        let is_text = !text.is_empty() && text.iter().all(|byte| (b' '..=b'~').contains(byte));
        let secret = if is_text { text } else { contents };
        if secret.len() < SECRET_BYTES_MIN {
            return Err(InvalidKey::ShortSecret(secret.len()));
        }
        let mut spellings = vec![secret, contents.trim_ascii_end(), contents];
        spellings.dedup();
        // Only an empty spelling has no key.
        let keys = spellings.into_iter().filter_map(|spelling| DecodingKey::from_secret(spelling).ok());
        let verifying = Vec::from_iter(keys.map(|key| VerifyingKey::new(key, vec![Algorithm::HS256])));
        let key = EncodingKey::from_secret(secret).map_err(|_| InvalidKey::ShortSecret(0))?;
        let signing = SigningKey::new(key, Algorithm::HS256, secret);
        Ok(Self::new(verifying, Some(signing)))
    }

    fn from_pem(pem: &[u8]) -> Result<Self, InvalidKey> {
        install_jwt_provider();
        let private = [
            (EncodingKey::from_rsa_pem(pem).ok(), [Algorithm::RS256].as_slice()),
            (EncodingKey::from_ec_pem(pem).ok(), &[Algorithm::ES256, Algorithm::ES384]),
            (EncodingKey::from_ed_pem(pem).ok(), &[Algorithm::EdDSA]),
        ];
        for (key, algorithms) in private {
            let Some(key) = key else { continue };
            for algorithm in algorithms {
                if let Some(keys) = Self::from_private(&key, *algorithm, pem.trim_ascii())? {
                    return Ok(keys);
                }
            }
        }
        if let Ok(key) = DecodingKey::from_rsa_pem(pem) {
            let jwk = Jwk::from_decoding_key(&key, Some(Algorithm::RS256)).map_err(|_| InvalidKey::Pem)?;
            check_strength(&jwk)?;
            return Ok(Self::verifying_only(vec![VerifyingKey::new(key, RSA_ALGORITHMS.to_vec())]));
        }
        if let Ok(key) = DecodingKey::from_ec_pem(pem) {
            // An uncompressed point: a tag and two coordinates.
            let algorithm = match key.try_get_as_bytes().map(<[u8]>::len) {
                Ok(65) => Algorithm::ES256,
                Ok(97) => Algorithm::ES384,
                _ => return Err(InvalidKey::Pem),
            };
            return Ok(Self::verifying_only(vec![VerifyingKey::new(key, vec![algorithm])]));
        }
        let key = DecodingKey::from_ed_pem(pem).map_err(|_| InvalidKey::Pem)?;
        Ok(Self::verifying_only(vec![VerifyingKey::new(key, vec![Algorithm::EdDSA])]))
    }

    /// Builds the keys from a private key, if a test signature with the algorithm verifies.
    fn from_private(key: &EncodingKey, algorithm: Algorithm, pem: &[u8]) -> Result<Option<Self>, InvalidKey> {
        let Ok(jwk) = Jwk::from_encoding_key(key, algorithm) else { return Ok(None) };
        check_strength(&jwk)?;
        let Ok(public) = DecodingKey::from_jwk(&jwk) else { return Ok(None) };
        let probe = b"escapement";
        let signed = jsonwebtoken::crypto::sign(probe, key, algorithm)
            .and_then(|signature| jsonwebtoken::crypto::verify(&signature, probe, &public, algorithm));
        if !matches!(signed, Ok(true)) {
            return Ok(None);
        }
        let algorithms =
            if algorithm == Algorithm::RS256 { RSA_ALGORITHMS.to_vec() } else { vec![algorithm] };
        let signing = Some(SigningKey::new(key.clone(), algorithm, pem));
        Ok(Some(Self::new(vec![VerifyingKey::new(public, algorithms)], signing)))
    }

    /// Reads a JSON Web Key Set.
    ///
    /// # Errors
    /// [`InvalidKey`], which says what is wrong.
    pub fn from_key_set(json: &[u8]) -> Result<Self, InvalidKey> {
        let set: serde_json::Value = serde_json::from_slice(text::strip_bom(json))
            .map_err(|error| InvalidKey::KeySet(error.to_string()))?;
        let keys =
            set["keys"].as_array().ok_or_else(|| InvalidKey::KeySet("it has no list `keys`".into()))?;
        let (mut verifying, mut ignored) = (Vec::new(), Vec::new());
        for key in keys.iter().filter(|key| key["use"].is_null() || key["use"] == "sig") {
            match key_of_set(key) {
                Ok(usable) => verifying.push(usable),
                Err(error) => ignored.push((&key["kid"], error)),
            }
        }
        if verifying.is_empty() {
            return Err(ignored
                .pop()
                .map_or_else(|| InvalidKey::KeySet("no such key was found".into()), |(_, error)| error));
        }
        // RFC 7517, section 5: a key that is not understood does not invalidate the others.
        for (id, error) in ignored {
            tracing::warn!(%id, %error, "ignoring a key of a key set; tokens that it has signed are refused");
        }
        Ok(Self::verifying_only(verifying))
    }

    fn verifying_only(verifying: Vec<VerifyingKey>) -> Self {
        Self::new(verifying, None)
    }

    /// Derives a secret for one purpose (RFC 5869), the same on all nodes with this signing key. It reveals
    /// nothing about the key or other derived secrets. Returns `None` for verification-only keys, which are
    /// public.
    #[must_use]
    pub fn secret_for(&self, purpose: &str) -> Option<[u8; 32]> {
        let mut secret = [0; 32];
        self.active().signing?.root.expand(purpose.as_bytes(), &mut secret).ok()?;
        Some(secret)
    }

    /// Verifies a token's signature and returns its claims.
    pub(crate) fn claims<T: DeserializeOwned>(&self, token: &str) -> Result<T, TokenError> {
        let header = jsonwebtoken::decode_header(token).map_err(|error| token_error(error.kind()))?;
        let verifying = self.active().verifying;
        let has_other_id = |key: &VerifyingKey| key.has_other_id(header.kid.as_ref());
        let mut outcome =
            if verifying.iter().all(has_other_id) { TokenError::Signature } else { TokenError::Algorithm };
        for key in verifying.iter() {
            if has_other_id(key) || !key.validation.algorithms.contains(&header.alg) {
                continue;
            }
            match jsonwebtoken::decode::<T>(token, &key.key, &key.validation) {
                Ok(decoded) => return Ok(decoded.claims),
                Err(error) => outcome = token_error(error.kind()),
            }
            if outcome != TokenError::Signature {
                break;
            }
        }
        Err(outcome)
    }

    /// As [`Keys::claims`], but cached, because a bearer token comes with every request.
    pub(crate) fn bearer_claims(&self, token: &str) -> Result<ReceivedClaims, TokenError> {
        // Take the cache before the keys, so that a result of older keys never enters the cache of newer
        // ones.
        let verified = self.active.read().verified.clone();
        let digest = Hash::of(token.as_bytes());
        if let Some(claims) = verified.read().get(&digest) {
            return Ok(claims.clone());
        }
        let claims: ReceivedClaims = self.claims(token)?;
        let mut verified = verified.write();
        if verified.len() >= VERIFIED_MAX {
            verified.clear();
        }
        verified.insert(digest, claims.clone());
        Ok(claims)
    }

    /// Signs claims.
    pub(crate) fn sign(&self, claims: &impl serde::Serialize) -> Result<String, MintError> {
        let signing = self.active().signing.ok_or(MintError::CannotSign)?;
        jsonwebtoken::encode(&Header::new(signing.algorithm), claims, &signing.key)
            .map_err(MintError::Signing)
    }
}

impl VerifyingKey {
    fn new(key: DecodingKey, algorithms: Vec<Algorithm>) -> Self {
        // `ReceivedClaims` validates the claims, against the injected clock.
        let mut validation =
            Validation { algorithms, validate_exp: false, validate_aud: false, ..Validation::default() };
        validation.required_spec_claims.clear();
        Self { id: None, key, validation }
    }

    /// Whether this key's id differs from the token's.
    fn has_other_id(&self, named: Option<&String>) -> bool {
        named.is_some() && self.id.is_some() && named != self.id.as_ref()
    }
}

fn token_error(kind: &ErrorKind) -> TokenError {
    match kind {
        ErrorKind::InvalidSignature => TokenError::Signature,
        ErrorKind::InvalidAlgorithm | ErrorKind::InvalidAlgorithmName | ErrorKind::UnsupportedAlgorithm => {
            TokenError::Algorithm
        }
        _ => TokenError::Malformed,
    }
}

/// Rejects keys that are too short to be secure.
fn check_strength(jwk: &Jwk) -> Result<(), InvalidKey> {
    // Base64 without padding: six bits a character.
    match &jwk.algorithm {
        AlgorithmParameters::RSA(rsa) if rsa.n.len() * 6 / 8 * 8 < RSA_BITS_MIN => {
            Err(InvalidKey::ShortRsa(rsa.n.len() * 6 / 8 * 8))
        }
        // Verifying with a shorter key would panic.
        AlgorithmParameters::OctetKeyPair(pair) if pair.x.len() != ED25519_BASE64_CHARS => {
            Err(InvalidKey::Ed25519)
        }
        AlgorithmParameters::OctetKey(secret) if secret.value.len() * 6 / 8 < SECRET_BYTES_MIN => {
            Err(InvalidKey::ShortSecret(secret.value.len() * 6 / 8))
        }
        _ => Ok(()),
    }
}

fn key_of_set(key: &serde_json::Value) -> Result<VerifyingKey, InvalidKey> {
    let jwk: Jwk = serde_json::from_slice(key.to_string().as_bytes())
        .map_err(|error| InvalidKey::KeySet(error.to_string()))?;
    check_strength(&jwk)?;
    let mut algorithms = match &jwk.algorithm {
        AlgorithmParameters::RSA(_) => RSA_ALGORITHMS.to_vec(),
        AlgorithmParameters::EllipticCurve(key) if key.curve == EllipticCurve::P256 => vec![Algorithm::ES256],
        AlgorithmParameters::EllipticCurve(key) if key.curve == EllipticCurve::P384 => vec![Algorithm::ES384],
        AlgorithmParameters::OctetKeyPair(key) if key.curve == EllipticCurve::Ed25519 => {
            vec![Algorithm::EdDSA]
        }
        AlgorithmParameters::OctetKey(_) => vec![Algorithm::HS256],
        _ => Vec::new(),
    };
    algorithms.retain(|algorithm| {
        jwk.common.key_algorithm.is_none_or(|only| KeyAlgorithm::from(*algorithm) == only)
    });
    if algorithms.is_empty() {
        return Err(InvalidKey::KeySet("a key has an algorithm or a curve that is not supported".into()));
    }
    let key = DecodingKey::from_jwk(&jwk).map_err(|error| InvalidKey::KeySet(error.to_string()))?;
    Ok(VerifyingKey { id: jwk.common.key_id.clone(), ..VerifyingKey::new(key, algorithms) })
}

fn read(path: &Path) -> Result<Vec<u8>, KeyError> {
    let error = |source| KeyError::Read { path: path.to_path_buf(), source };
    let size = std::fs::metadata(path).map_err(error)?.len();
    if size > KEY_BYTES_MAX {
        return Err(error(std::io::Error::other(format!(
            "the file has {size} bytes, which is too large for a key"
        ))));
    }
    std::fs::read(path).map_err(error)
}

#[cfg(test)]
mod tests;
