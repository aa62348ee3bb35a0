//! Tests of every key type, and of the known token forgery techniques.

use std::io::Write as _;
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use escapement_base::timestamp::Timestamp;
use jsonwebtoken::jwk::JwkSet;

use super::super::permission::Role;
use super::*;

/// A key pair generated for this test run.
struct Pair {
    private: Vec<u8>,
    public: Vec<u8>,
}

/// Whether a test that needs `openssl` is skipped. In CI, it fails instead.
fn lacks_openssl() -> bool {
    let is_missing = Command::new("openssl").arg("version").output().is_err();
    if is_missing {
        assert!(std::env::var_os("CI").is_none(), "openssl is required in CI");
        eprintln!("SKIPPED: openssl is not installed");
    }
    is_missing
}

/// Runs `openssl`, with which users create their keys. `ring` cannot generate RSA keys.
fn openssl(arguments: &str, input: &[u8]) -> Vec<u8> {
    let mut child = Command::new("openssl")
        .args(arguments.split(' '))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("openssl is installed");
    child.stdin.take().expect("a pipe").write_all(input).expect("written");
    let output = child.wait_with_output().expect("openssl exits");
    assert!(output.status.success(), "openssl {arguments}: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

fn pair(algorithm: &str) -> Pair {
    let private = openssl(&format!("genpkey -algorithm {algorithm}"), b"");
    Pair { public: openssl("pkey -pubout", &private), private }
}

fn rsa_pair(bits: usize) -> Pair {
    pair(&format!("RSA -pkeyopt rsa_keygen_bits:{bits}"))
}

static RSA: LazyLock<Pair> = LazyLock::new(|| rsa_pair(2048));
static P256: LazyLock<Pair> = LazyLock::new(|| pair("EC -pkeyopt ec_paramgen_curve:P-256"));
static P384: LazyLock<Pair> = LazyLock::new(|| pair("EC -pkeyopt ec_paramgen_curve:P-384"));
static ED: LazyLock<Pair> = LazyLock::new(|| pair("ED25519"));

const NOW: Timestamp = Timestamp(1_800_000_000_000);

const SECRET: &[u8] = b"0123456789abcdef0123456789abcdef";

fn keys(contents: &[u8]) -> Keys {
    Keys::from_bytes(contents).expect("a key")
}

fn mint(keys: &Keys) -> Result<String, MintError> {
    keys.mint("ada", "acme", &[Role::Viewer], Duration::from_secs(60), NOW)
}

/// Checks that a token signed by `private` uses `algorithm` and verifies with both keys, and that `public`
/// cannot sign.
#[track_caller]
fn check_pair(pair: &Pair, algorithm: Algorithm) {
    let private = pair.private.as_slice();
    let public = pair.public.as_slice();
    let token = mint(&keys(private)).expect("minted");
    assert_eq!(jsonwebtoken::decode_header(&token).expect("header").alg, algorithm);
    assert_eq!(keys(private).verify(&token, NOW).expect("valid").subject, "ada");
    assert_eq!(keys(public).verify(&token, NOW).expect("valid").subject, "ada");
    assert!(matches!(mint(&keys(public)), Err(MintError::CannotSign)));
}

#[test]
fn private_keys_sign_and_public_keys_verify() {
    if lacks_openssl() {
        return;
    }
    check_pair(&RSA, Algorithm::RS256);
    check_pair(&P256, Algorithm::ES256);
    check_pair(&P384, Algorithm::ES384);
    check_pair(&ED, Algorithm::EdDSA);
}

#[test]
fn rsa_keys_may_be_in_pkcs1() {
    if lacks_openssl() {
        return;
    }
    let private = openssl("rsa -traditional", &RSA.private);
    let public = openssl("rsa -RSAPublicKey_out", &RSA.private);
    check_pair(&Pair { private, public }, Algorithm::RS256);
}

#[test]
fn an_ec_private_key_need_not_include_its_public_key() {
    if lacks_openssl() {
        return;
    }
    let bare = |pair: &Pair| Pair {
        private: openssl("pkcs8 -topk8 -nocrypt", &openssl("ec -no_public", &pair.private)),
        public: pair.public.clone(),
    };
    assert!(bare(&P256).private.len() < P256.private.len());
    check_pair(&bare(&P256), Algorithm::ES256);
    check_pair(&bare(&P384), Algorithm::ES384);
    let other_curve = bare(&pair("EC -pkeyopt ec_paramgen_curve:secp256k1"));
    assert!(matches!(Keys::from_bytes(&other_curve.private), Err(InvalidKey::Pem)));
}

/// A token that OpenSSL signs with `RSA`.
fn token_signed_by_openssl(algorithm: &str) -> String {
    let claims = r#"{"sub":"ada","tenant":"acme","roles":["viewer"],"exp":4000000000}"#;
    let header = format!(r#"{{"alg":"{algorithm}"}}"#);
    let message = format!("{}.{}", URL_SAFE_NO_PAD.encode(header), URL_SAFE_NO_PAD.encode(claims));
    let key = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&key, &RSA.private).expect("written");
    let (family, bits) = algorithm.split_at(2);
    let padding =
        if family == "PS" { " -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest" } else { "" };
    let signature =
        openssl(&format!("dgst -sha{bits} -sign {}{padding}", key.path().display()), message.as_bytes());
    format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
}

#[test]
fn every_rsa_algorithm_verifies_what_openssl_signs_and_no_other_key_does() {
    if lacks_openssl() {
        return;
    }
    let other = keys(&rsa_pair(2048).public);
    for algorithm in ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"] {
        let token = token_signed_by_openssl(algorithm);
        for key in [&RSA.private, &RSA.public] {
            assert_eq!(keys(key).verify(&token, NOW).expect(algorithm).subject, "ada");
        }
        assert_eq!(other.verify(&token, NOW), Err(TokenError::Signature), "{algorithm}");
    }
}

#[test]
fn a_token_of_another_key_on_the_same_curve_is_rejected() {
    if lacks_openssl() {
        return;
    }
    for (own, algorithm) in [
        (&P256, "EC -pkeyopt ec_paramgen_curve:P-256"),
        (&P384, "EC -pkeyopt ec_paramgen_curve:P-384"),
        (&ED, "ED25519"),
    ] {
        let token = mint(&keys(&pair(algorithm).private)).expect("minted");
        assert_eq!(keys(&own.public).verify(&token, NOW), Err(TokenError::Signature), "{algorithm}");
    }
}

#[test]
fn a_published_rsa_modulus_may_have_a_leading_zero() {
    if lacks_openssl() {
        return;
    }
    install_jwt_provider();
    let key = EncodingKey::from_rsa_pem(&RSA.private).expect("a key");
    let mut jwk = Jwk::from_encoding_key(&key, Algorithm::RS256).expect("a public key");
    let AlgorithmParameters::RSA(rsa) = &mut jwk.algorithm else { panic!("an RSA key") };
    rsa.n = URL_SAFE_NO_PAD.encode([vec![0], URL_SAFE_NO_PAD.decode(&rsa.n).expect("base64")].concat());
    let set = Keys::from_key_set(&serde_json::to_vec(&JwkSet { keys: vec![jwk] }).expect("JSON"))
        .expect("a key set");
    assert_eq!(set.verify(&token_signed_by_openssl("RS256"), NOW).expect("valid").subject, "ada");
}

#[test]
fn secrets_are_derived_from_a_signing_key_but_not_from_a_public_key() {
    if lacks_openssl() {
        return;
    }
    let of_secret = keys(SECRET);
    let secret = of_secret.secret_for("one").expect("a secret");
    assert_eq!(keys(&[SECRET, b"\n"].concat()).secret_for("one"), Some(secret), "as an editor leaves it");
    assert_ne!(of_secret.secret_for("another"), Some(secret));
    assert_ne!(keys(b"another-secret-of-at-least-32-bytes").secret_for("one"), Some(secret));
    for pair in [&RSA, &P256, &P384, &ED] {
        let private = keys(&pair.private).secret_for("one");
        assert!(private.is_some_and(|found| found != secret));
        assert_eq!(keys(&pair.private).secret_for("one"), private, "on whichever node");
        assert_eq!(keys(&pair.public).secret_for("one"), None);
    }
}

#[test]
fn a_token_signed_with_a_public_key_as_hmac_secret_is_rejected() {
    if lacks_openssl() {
        return;
    }
    for public in [&RSA.public, &P256.public, &ED.public] {
        let forger = EncodingKey::from_secret(public).expect("not empty");
        let claims =
            serde_json::json!({"sub": "eve", "tenant": "acme", "roles": ["admin"], "exp": 4_000_000_000_u64});
        install_jwt_provider();
        let forged = jsonwebtoken::encode(&Header::new(Algorithm::HS256), &claims, &forger).expect("signs");
        assert_eq!(keys(public).verify(&forged, NOW), Err(TokenError::Algorithm));
    }
}

#[test]
fn an_unsigned_token_is_refused() {
    // {"alg":"none","typ":"JWT"} . {"sub":"eve","tenant":"acme","roles":["admin"],"exp":4000000000} . nothing
    let claims = "eyJzdWIiOiJldmUiLCJ0ZW5hbnQiOiJhY21lIiwicm9sZXMiOlsiYWRtaW4iXSwiZXhwIjo0MDAwMDAwMDAwfQ";
    for header in ["eyJhbGciOiJub25lIiwidHlwIjoiSldUIn0", "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9"] {
        let token = format!("{header}.{claims}.");
        assert!(keys(SECRET).verify(&token, NOW).is_err(), "{token}");
    }
}

#[test]
fn a_modified_token_or_another_key_fails_the_signature_check() {
    let token = mint(&keys(SECRET)).expect("minted");
    let other = keys(b"another secret of 32 bytes length");
    assert_eq!(other.verify(&token, NOW), Err(TokenError::Signature));
    let (rest, signature) = token.rsplit_once('.').expect("three parts");
    let flipped = if signature.starts_with('A') { "B" } else { "A" };
    assert_eq!(
        keys(SECRET).verify(&format!("{rest}.{flipped}{}", &signature[1..]), NOW),
        Err(TokenError::Signature)
    );
    for nonsense in ["", ".", "..", "a.b.c", "nonsense", &"x".repeat(100_000)] {
        assert!(keys(SECRET).verify(nonsense, NOW).is_err(), "{nonsense:.20}");
    }
}

#[test]
fn a_trailing_line_break_is_not_part_of_a_secret() {
    let with_break = [SECRET, b"\n"].concat();
    let token = mint(&keys(&with_break)).expect("minted");
    assert!(keys(SECRET).verify(&token, NOW).is_ok());
    let signing = SigningKey::new(
        EncodingKey::from_secret(&with_break).expect("not empty"),
        Algorithm::HS256,
        &with_break,
    );
    let raw = Keys::new(Vec::new(), Some(signing));
    let token = mint(&raw).expect("minted");
    assert!(keys(&with_break).verify(&token, NOW).is_ok(), "signed by a tool that took the file as it is");
    let binary = [[0xff_u8; 32].as_slice(), b"\n"].concat();
    assert!(keys(&binary).verify(&mint(&keys(&binary)).expect("minted"), NOW).is_ok());
}

#[test]
fn an_invalid_key_reports_the_reason() {
    if lacks_openssl() {
        return;
    }
    let check = |contents: &[u8], expected: &str| {
        let error = Keys::from_bytes(contents).expect_err("of no use").to_string();
        assert!(error.contains(expected), "{error}");
    };
    check(b"", "the secret has 0 bytes; HS256 requires at least 32");
    check(b"0123456789abcdef0123456789abcde\n", "the secret has 31 bytes");
    check(b"-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n", "holds no RSA");
    check(&rsa_pair(2560).private, "must have 2048, 3072 or 4096 bits");
    check(&rsa_pair(1024).private, "the RSA key has 1024 bits; at least 2048");
    let missing = Keys::load(Path::new("/nowhere/jwt.key")).expect_err("missing").to_string();
    assert!(missing.starts_with("cannot read the key file /nowhere/jwt.key"), "{missing}");
}

#[test]
fn a_key_set_verifies_by_key_id_and_type() {
    if lacks_openssl() {
        return;
    }
    let jwk = |private: &EncodingKey, algorithm, id: &str| {
        let mut jwk = Jwk::from_encoding_key(private, algorithm).expect("public half");
        jwk.common.key_id = Some(id.into());
        jwk
    };
    install_jwt_provider();
    let p256 = EncodingKey::from_ec_pem(&P256.private).expect("key");
    let ed = EncodingKey::from_ed_pem(&ED.private).expect("key");
    let set = JwkSet { keys: vec![jwk(&p256, Algorithm::ES256, "a"), jwk(&ed, Algorithm::EdDSA, "b")] };
    let mut set = serde_json::json!(set);
    let unusable = [
        serde_json::json!({"kty": "OKP", "crv": "Ed448", "x": "AA"}),
        serde_json::json!({"kty": "RSA", "n": "AQAB", "e": "AQAB"}),
    ];
    set["keys"].as_array_mut().expect("keys").extend(unusable);
    let json = serde_json::to_vec(&set).expect("JSON");
    let set = Keys::from_key_set(&json).expect("key set");
    assert!(matches!(mint(&set), Err(MintError::CannotSign)));

    let claims =
        serde_json::json!({"sub": "ada", "tenant": "acme", "roles": ["viewer"], "exp": 4_000_000_000_u64});
    let signed = |algorithm, id: Option<&str>, key: &EncodingKey| {
        let header = Header { kid: id.map(Into::into), ..Header::new(algorithm) };
        jsonwebtoken::encode(&header, &claims, key).expect("signs")
    };
    assert!(set.verify(&signed(Algorithm::ES256, Some("a"), &p256), NOW).is_ok());
    assert!(
        set.verify(&signed(Algorithm::EdDSA, None, &ed), NOW).is_ok(),
        "without an id every key is tried"
    );
    assert!(set.verify(&signed(Algorithm::ES256, Some("b"), &p256), NOW).is_err());
    assert!(set.verify(&mint(&keys(&RSA.private)).expect("minted"), NOW).is_err());

    for nonsense in ["", "{}", r#"{"keys":[]}"#, r#"{"keys":[{"kty":"oct","k":"c2hvcnQ"}]}"#] {
        assert!(Keys::from_key_set(nonsense.as_bytes()).is_err(), "{nonsense}");
    }
}

#[test]
fn key_material_is_never_shown() {
    assert_eq!(format!("{:?}", keys(SECRET)), "Keys { checks: [HS256], signs: true }");
}

#[test]
fn a_cached_token_is_rejected_after_expiry_or_key_replacement() {
    let [keys, newer] = b"ab".map(|letter| Keys::from_bytes(&[letter; 32]).expect("a secret"));
    let at = |seconds: i64| Timestamp(1_800_000_000_000 + seconds * 1_000);
    let token = keys.mint("ada", "acme", &[Role::Admin], Duration::from_secs(60), at(0)).expect("signed");
    keys.verify(&token, at(1)).expect("valid");
    assert_eq!(keys.verify(&token, at(100)), Err(TokenError::Expired));
    keys.clone().replace(&newer);
    assert_eq!(keys.verify(&token, at(2)), Err(TokenError::Signature));
}
