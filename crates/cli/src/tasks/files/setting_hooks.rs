//! Compares a hook in a definition file with the stored one, whose secret the node does not return.

use escapement_service::runs::hooks::input::{MASK, referenced_secret};
use serde_json::{Value, json};

use super::apply_settings::{FieldChange, SettingChange};

/// The change that makes the stored hook match the normalized `wanted` one, or why there is none.
pub(crate) fn compare_hook(wanted: &Value, stored: Option<&Value>) -> Result<SettingChange, Vec<String>> {
    let secret = wanted["secret"].as_str().filter(|secret| *secret != MASK);
    let can_keep = stored.is_some_and(|stored| stored["verify"] == wanted["verify"]);
    if secret.is_none() && wanted["verify"] != "none" && !can_keep {
        let advice = "/secret: this cluster has no secret for this hook and sender: write the value there, or \
                      \"{{secrets.NAME}}\" after `escapement secret put NAME`";
        return Err(vec![advice.into()]);
    }
    let Some(stored) = stored else { return Ok(SettingChange::Create) };
    let change =
        |field: &str, after| FieldChange { field: field.into(), before: stored[field].clone(), after };
    // The node omits empty subjects.
    let differs = |field: &&str| {
        stored[*field] != wanted[*field] && (wanted[*field] != json!({}) || !stored[*field].is_null())
    };
    let differing = ["verify", "event", "types", "sender", "subjects"].into_iter().filter(differs);
    let mut changes: Vec<FieldChange> = differing.map(|field| change(field, wanted[field].clone())).collect();
    match secret {
        // A value cannot be compared, so it is always sent. The node stores nothing if it is the same.
        Some(value) if referenced_secret(value).is_none() => changes.push(change("secret", MASK.into())),
        Some(reference) if stored["secret"] != reference => changes.push(change("secret", reference.into())),
        _ => {}
    }
    Ok(if changes.is_empty() { SettingChange::None } else { SettingChange::Replace(changes) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hook(verify: &str, secret: &str) -> Value {
        json!({ "verify": verify, "secret": secret, "event": "push", "types": [] })
    }

    #[test]
    fn a_mask_needs_a_stored_secret_of_the_same_sender() {
        let exported = hook("github", MASK);
        assert!(matches!(compare_hook(&exported, Some(&exported)), Ok(SettingChange::None)));
        assert!(compare_hook(&exported, None).is_err());
        assert!(compare_hook(&exported, Some(&hook("gitlab", MASK))).is_err());
    }

    #[test]
    fn a_value_is_sent_but_not_shown_and_a_reference_is_compared() {
        let reference = hook("github", "{{secrets.a}}");
        assert!(matches!(compare_hook(&reference, Some(&reference)), Ok(SettingChange::None)));
        let Ok(SettingChange::Replace(changes)) = compare_hook(&hook("github", "value"), Some(&reference))
        else {
            panic!("no change")
        };
        assert_eq!((changes.len(), &changes[0].after), (1, &json!(MASK)));
    }
}
