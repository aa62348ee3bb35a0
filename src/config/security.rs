//! Security settings: token keys, accepted tokens, rate limits and the master key.

use std::num::NonZeroU32;
use std::path::Path;
use std::sync::Arc;

use escapement_executor::Cidr;
use escapement_formats::json::unknown_name_error;
use escapement_security::{CustomRole, CustomRoles, Permission, Role, TrustSettings, is_safe};
use reqwest::Url;

use super::document::Section;
use super::error::ConfigFieldErrors;
use super::sections::Reader;
use super::value::Entry;
use super::{KeySource, MasterKeySource};

/// Reads the source of the keys for tokens. Exactly one must be set.
pub(super) fn keys(section: &Section, directory: &Path, errors: &mut ConfigFieldErrors) -> Option<KeySource> {
    const SOURCES: [&str; 3] = ["jwt_key_file", "jwks_file", "jwks_url"];
    let mut reader = Reader { section, errors };
    let key_file = reader.file(SOURCES[0], directory);
    let key_set_file = reader.file(SOURCES[1], directory);
    let allowed = "the https:// URL of a JSON Web Key Set (http:// is allowed for loopback only)";
    let key_set_url =
        reader.given(SOURCES[2], allowed, |entry| Url::parse(entry.text()?).ok().filter(is_safe));
    let mut given = SOURCES.iter().filter_map(|key| Some((key, section.get(key)?)));
    let first = given.next();
    if first.is_none() {
        let problem = "is missing: must be a file with an HS256 secret or a PEM key; or set security.jwks_file or security.jwks_url to a key set";
        errors.add(&section.place, section.key(SOURCES[0]), problem);
    }
    for ((first, _), (key, second)) in first.into_iter().cycle().zip(given) {
        let problem = format!("cannot be combined with {}", section.key(first));
        errors.add(&second.place, section.key(key), problem);
    }
    let file = key_file.map(KeySource::KeyFile).or(key_set_file.map(KeySource::KeySetFile));
    file.or(key_set_url.map(KeySource::KeySetUrl))
}

/// Reads the origins that may call the API (CORS).
pub(super) fn cors_origins(section: &Section, errors: &mut ConfigFieldErrors) -> Vec<String> {
    let allowed = "a list of origins, such as https://ui.example or http://localhost:5173";
    Reader { section, errors }.list("cors_origins", allowed, |text| {
        let is_origin = Url::parse(text).is_ok_and(|url| url.origin().ascii_serialization() == text);
        if is_origin { Ok(text.to_owned()) } else { Err(format!("`{text}` is not one")) }
    })
}

/// Reads the addresses of the reverse proxies.
pub(super) fn trusted_proxies(section: &Section, errors: &mut ConfigFieldErrors) -> Vec<Cidr> {
    const KEY: &str = "trusted_proxies";
    let allowed = "a list of addresses or ranges, such as [\"127.0.0.1\", \"10.0.0.0/24\"]";
    let proxies: Vec<Cidr> = Reader { section, errors }.list(KEY, allowed, str::parse);
    if let Some(entry) = section.get(KEY)
        && proxies.iter().any(|range| range.to_string().ends_with("/0"))
    {
        let warning =
            "includes every address, so clients can choose the address under which they are recorded";
        errors.warn(&entry.place, section.key(KEY), warning.to_owned());
    }
    proxies
}

/// Reads the accepted issuer and audience, and the custom roles.
pub(super) fn trusted(section: &Section, errors: &mut ConfigFieldErrors) -> TrustSettings {
    let mut reader = Reader { section, errors };
    let mut text = |key, what: &str| {
        reader.given(key, what, |entry| entry.text().filter(|text| !text.is_empty()).map(str::to_owned))
    };
    let issuer = text("issuer", "the `iss` claim of accepted tokens");
    let audience = text("audience", "the `aud` claim of accepted tokens");
    TrustSettings { issuer, audience, roles: CustomRoles(roles(section, errors)) }
}

/// Reads the custom roles.
fn roles(section: &Section, errors: &mut ConfigFieldErrors) -> Vec<Role> {
    const KEY: &str = "roles";
    let allowed =
        "a list of permissions for each role, such as { deployer = [\"tasks.read\", \"tasks.create\"] }";
    let named = |entry: &Entry| {
        let named = entry.named_texts()?.into_iter();
        Some(
            named
                .map(|(name, texts)| (name.to_owned(), texts.into_iter().map(str::to_owned).collect()))
                .collect(),
        )
    };
    let mut reader = Reader { section, errors };
    let Some(named): Option<Vec<(String, Vec<String>)>> = reader.given(KEY, allowed, named) else {
        return Vec::new();
    };
    let mut reject = |problem: String| {
        if let Some(entry) = section.get(KEY) {
            errors.add(&entry.place, section.key(KEY), problem);
        }
    };
    let known: Vec<&str> = Permission::ALL.iter().map(|permission| permission.name()).collect();
    let mut roles = Vec::new();
    for (name, texts) in named {
        if Role::BUILT_IN.iter().any(|role| role.name() == name) {
            reject(format!("must not define {name}: it is a built-in role"));
        }
        let permission = |text: &String| {
            let found = Permission::ALL.iter().find(|permission| permission.name() == text).copied();
            found.ok_or_else(|| format!("of {name}: {}", unknown_name_error(text, &known)))
        };
        match texts.iter().map(permission).collect::<Result<Vec<Permission>, String>>() {
            Ok(permissions) => roles.push(Role::Custom(Arc::new(CustomRole { name, permissions }))),
            Err(problem) => reject(problem),
        }
    }
    roles
}

/// Reads the rate limit.
pub(super) fn requests_per_second(section: &Section, errors: &mut ConfigFieldErrors) -> Option<NonZeroU32> {
    section.get("requests_per_second")?;
    let limit = Reader { section, errors }.number("requests_per_second", 1, 1..=1_000_000);
    u32::try_from(limit).ok().and_then(NonZeroU32::new)
}

/// Reads the source of the master key.
pub(super) fn master_key(
    section: &Section,
    directory: &Path,
    errors: &mut ConfigFieldErrors,
) -> Option<MasterKeySource> {
    let mut reader = Reader { section, errors };
    let file = reader.file("master_key_file", directory);
    let command =
        "a program and its arguments, such as [\"/usr/bin/vault\", \"read\", \"-field=key\", \"escapement\"]";
    let command = reader.given("master_key_command", command, |entry| {
        let words: Vec<String> = entry.texts()?.into_iter().map(str::to_owned).collect();
        words.first().is_some_and(|program| program.starts_with('/')).then_some(words)
    });
    if let (Some(_), Some(second)) = (section.get("master_key_file"), section.get("master_key_command")) {
        let problem = "cannot be combined with storage.master_key_file";
        errors.add(&second.place, section.key("master_key_command"), problem);
    }
    file.map(MasterKeySource::File).or(command.map(MasterKeySource::Command))
}
