//! Prepares the statements that depend on the claims of a person's token.
//!
//! Only people from OpenID Connect have the `jwt:` keys, and a release before 0.7.0 gives them to nobody. A denial that uses them would
//! spare everybody else. So such a statement is translated twice: exactly for those who have claims, and cautiously for the others.

use super::directory::rename;
use ringfort_policy::{CLAIM_PREFIX, HAS_CLAIMS_KEY, POLICY_CLAIMS};
use serde_json::{Value, json};

/// What a report says about such a statement.
pub(super) const NOTE: &str = "it needs a token's claim, so it allows less or denies more for whoever lacks that claim, or has \
    several values where a variable takes one";

/// Whether a statement may use a claim.
pub(super) fn is_used(statement: &Value) -> bool {
    let text = statement.to_string();
    text.contains("${jwt:") || text.contains("\"jwt:")
}

/// Whether this condition key has the same values here as in MinIO, for a requester with claims.
pub(super) fn is_key(key: &str) -> bool {
    let name = key.strip_prefix(CLAIM_PREFIX);
    key == HAS_CLAIMS_KEY || name.is_some_and(|it| POLICY_CLAIMS.contains(&it))
}

/// What a statement says about a requester without claims. The translation knows no key in upper case, so an `Allow` with one covers
/// less, and a `Deny` more.
pub(super) fn for_others(written: &Value) -> Result<Value, String> {
    let names = POLICY_CLAIMS.map(|it| (format!("jwt:{it}"), format!("JWT:{it}")));
    let names = Vec::from_iter(names.iter().map(|(old, new)| (old.as_str(), new.as_str())));
    rename(written, &names)
}

/// The statement, but only for the requesters who have claims, or only for the others.
pub(super) fn only_for(mut written: Value, has_claims: bool) -> Result<Value, String> {
    let mut place = &mut written;
    for name in ["Condition", "Null", HAS_CLAIMS_KEY] {
        if !place.is_object() && !place.is_null() {
            return Err("its conditions are malformed".to_owned());
        }
        place = &mut place[name];
    }
    *place = json!([(!has_claims).to_string()]);
    Ok(written)
}
