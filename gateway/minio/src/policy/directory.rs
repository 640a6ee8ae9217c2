//! Prepares the statements that depend on a person's entry in the directory.
//!
//! MinIO has one value for `aws:username` and `ldap:username`, and gives a person's DN as `aws:userid`. Here, only people from the
//! directory have the `ldap:` keys, and a denial that uses them would spare everybody else. So such a statement is translated twice.

use serde_json::Value;

/// Only people from the directory have this key.
pub(super) const DN_KEY: &str = "ldap:user";

/// Whether a statement may use one of the directory's keys, or a name that the directory gives.
pub(super) fn is_used(statement: &Value) -> bool {
    let text = statement.to_string();
    let is_named =
        |key: &&str| text.contains(&format!("${{{key}")) || text.contains(&format!("\"{key}"));
    ["ldap:", "aws:username", "aws:userid"].iter().any(is_named)
}

/// What a policy or a statement says about a person from the directory.
pub(super) fn for_people(written: &Value) -> Result<Value, String> {
    let names = [("aws:username", "ldap:username"), ("aws:userid", DN_KEY)];
    rename(written, &names)
}

/// What a statement says about everybody else. The translation knows no key in upper case, so an `Allow` with one covers less, and
/// a `Deny` more.
pub(super) fn for_others(written: &Value) -> Result<Value, String> {
    let names = [
        ("ldap:username", "aws:username"),
        (DN_KEY, "LDAP:user"),
        ("ldap:groups", "LDAP:groups"),
    ];
    rename(written, &names)
}

/// Renames variables and the keys of conditions.
pub(super) fn rename(written: &Value, names: &[(&str, &str)]) -> Result<Value, String> {
    let mut text = written.to_string();
    for (old, new) in names {
        text = text.replace(&format!("${{{old}}}"), &format!("${{{new}}}"));
        text = text.replace(&format!("\"{old}\":"), &format!("\"{new}\":"));
    }
    // Parsing drops one of two conditions that now have the same key.
    let is_whole = |renamed: &Value| renamed.to_string().len() == text.len();
    let renamed = text.parse().ok().filter(is_whole);
    renamed.ok_or_else(|| "it tests the user's name twice with one operator".to_owned())
}
