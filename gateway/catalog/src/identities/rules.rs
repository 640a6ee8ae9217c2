//! Limits on the form and number of names, paths, tags and documents. They are IAM's or wider.

use super::error::IdentityError;
use super::record::{Identity, IdentityKind};
use crate::CatalogError;
use ringfort_policy::{POLICY_BYTES_MAX, Permission, Policy};

/// A user or a group to create.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewIdentity {
    /// Its name.
    pub name: String,
    /// `None`: `/`.
    pub path: Option<String>,
    /// Keys and values.
    pub tags: Vec<(String, String)>,
}

/// Access keys per user.
pub const KEYS_MAX: usize = 100;
/// Groups per user, and managed policies per user or group.
pub const LINKS_MAX: usize = 100;
/// Versions per managed policy.
pub const VERSIONS_MAX: usize = 5;
/// Managed policies per account.
pub const POLICIES_MAX: usize = 1_500;
/// The longest name of a policy.
pub const POLICY_NAME_BYTES_MAX: usize = 128;
/// The inline policy that denies everything to a disabled user or group.
pub const DISABLED_POLICY: &str = "minio-disabled";
/// The inline policy for what MinIO does without a policy.
pub const MINIO_POLICY: &str = "minio";
/// Marks people, and the users that MinIO's admin API has created. They manage their own keys, unless a policy denies that.
pub const SELF_SERVICE_TAG: &str = "minio:self-service";
/// S3 allows these to whoever started an upload. MinIO does not.
pub const INITIATOR_ACTIONS: [Permission; 2] = [
    Permission::AbortMultipartUpload,
    Permission::ListMultipartUploadParts,
];
/// Marks the statements in [`MINIO_POLICY`] that withhold them.
pub const INITIATOR_SID: &str = "NotImpliedByPutObject";
pub use super::record::IMPORT_PATH_PREFIX;
/// How the names of the policies begin that keep imported users out of the buckets that were not MinIO's.
pub const BOUNDARY_POLICY: &str = "minio-other-buckets";
const DESCRIPTION_BYTES_MAX: usize = 1_000;
const TAGS_MAX: usize = 50;
const PATH_BYTES_MAX: usize = 512;

/// The limits, by their names in GetAccountSummary.
pub const QUOTAS: &[(&str, usize)] = &[
    ("AccessKeysPerUserQuota", KEYS_MAX),
    ("AssumeRolePolicySizeQuota", POLICY_BYTES_MAX),
    ("AttachedPoliciesPerGroupQuota", LINKS_MAX),
    ("AttachedPoliciesPerRoleQuota", LINKS_MAX),
    ("AttachedPoliciesPerUserQuota", LINKS_MAX),
    ("PolicySizeQuota", POLICY_BYTES_MAX),
    ("GroupPolicySizeQuota", POLICY_BYTES_MAX),
    ("RolePolicySizeQuota", POLICY_BYTES_MAX),
    ("UserPolicySizeQuota", POLICY_BYTES_MAX),
    ("GroupsQuota", count_max(IdentityKind::Group)),
    ("RolesQuota", count_max(IdentityKind::Role)),
    ("UsersQuota", count_max(IdentityKind::User)),
    ("GroupsPerUserQuota", LINKS_MAX),
    ("PoliciesQuota", POLICIES_MAX),
    ("VersionsPerPolicyQuota", VERSIONS_MAX),
];

/// Checks the description of a role or a policy.
///
/// # Errors
/// The rule that it breaks.
pub fn check_description(description: &str) -> Result<(), IdentityError> {
    if description.len() <= DESCRIPTION_BYTES_MAX {
        return Ok(());
    }
    let why = format!("A description can have at most {DESCRIPTION_BYTES_MAX} bytes");
    Err(IdentityError::Invalid(why))
}

/// Checks the name of a user, a group or a policy.
///
/// # Errors
/// The rule that it breaks.
pub fn check_name(what: &str, name: &str, bytes_max: usize) -> Result<(), IdentityError> {
    if (1..=bytes_max).contains(&name.len()) && name.chars().all(is_name_char) {
        return Ok(());
    }
    Err(IdentityError::Invalid(format!(
        "The name of a {what} must have 1 to {bytes_max} letters, digits or characters of _+=,.@-"
    )))
}

/// Checks the name of a managed policy. MinIO's have more characters than IAM's; a slash would end the path in an ARN.
///
/// # Errors
/// The rule that it breaks.
pub fn check_policy_name(name: &str) -> Result<(), IdentityError> {
    let is_allowed =
        |c: char| c != '/' && (c == ' ' || c.is_ascii_graphic() || c.is_alphanumeric());
    if (1..=POLICY_NAME_BYTES_MAX).contains(&name.len())
        && name.trim() == name
        && name.chars().all(is_allowed)
    {
        return Ok(());
    }
    Err(IdentityError::Invalid(format!(
        "The name of a policy must have 1 to {POLICY_NAME_BYTES_MAX} bytes: letters, digits, inner spaces, or punctuation other than /"
    )))
}

/// The name that an import gives to something whose `wanted` name is invalid or taken here. `refused` is the name that it tried last.
pub fn substitute_name(wanted: &str, refused: &str, bytes_max: usize) -> String {
    const DIGEST_CHARS: usize = 8;
    let stem = wanted
        .chars()
        .map(|c| if is_name_char(c) { c } else { '_' });
    let stem: String = stem.take(bytes_max - DIGEST_CHARS - 1).collect();
    let digest = blake3::hash(refused.as_bytes()).to_hex();
    format!("{stem}-{}", &digest[..DIGEST_CHARS])
}

/// The name that an import gives to a policy that cannot keep its own. Tokens go on naming it by that one.
pub fn substitute_policy_name(name: &str) -> String {
    substitute_name(name, name, POLICY_NAME_BYTES_MAX)
}

/// Whether the name of a user, a group or a policy can contain this character.
pub fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || "_+=,.@-".contains(c)
}

/// The longest name of an identity of this kind.
pub const fn name_bytes_max(kind: IdentityKind) -> usize {
    match kind {
        IdentityKind::User | IdentityKind::Role => 64,
        IdentityKind::Group => 128,
    }
}

/// How many identities of this kind an account can have.
pub const fn count_max(kind: IdentityKind) -> usize {
    match kind {
        IdentityKind::User => 5_000,
        IdentityKind::Group => 300,
        IdentityKind::Role => 1_000,
    }
}

/// Checks the path of an identity or a policy.
///
/// # Errors
/// The rule that it breaks.
pub fn check_path(path: &str) -> Result<(), IdentityError> {
    let is_whole = path.starts_with('/') && path.ends_with('/');
    if is_whole && path.len() <= PATH_BYTES_MAX && path.bytes().all(|byte| byte.is_ascii_graphic())
    {
        return Ok(());
    }
    let why = "A path must begin and end with a slash, and have no spaces";
    Err(IdentityError::Invalid(why.to_owned()))
}

/// Conditions ignore the case of a tag's key, so `team` and `TEAM` are one tag: as two, they would give one condition key two
/// values.
pub(super) fn is_same_tag(key: &str, other: &str) -> bool {
    key.eq_ignore_ascii_case(other)
}

/// Checks the tags of an identity or a policy.
///
/// # Errors
/// The rule that it breaks.
pub fn check_tags(tags: &[(String, String)]) -> Result<(), IdentityError> {
    if tags.len() > TAGS_MAX {
        let why = format!("There can be at most {TAGS_MAX} tags");
        return Err(IdentityError::LimitExceeded(why));
    }
    let is_good = |(key, value): &(String, String)| {
        !key.is_empty() && key.chars().count() <= 128 && value.chars().count() <= 256
    };
    let comes_again = |(index, (key, _)): (usize, &(String, String))| {
        let mut before = tags[..index].iter();
        before.any(|(other, _)| is_same_tag(key, other))
    };
    if tags.iter().all(is_good) && !tags.iter().enumerate().any(comes_again) {
        return Ok(());
    }
    let why = "A tag key must have 1 to 128 characters and be unique, ignoring case; a value can have at most 256";
    Err(IdentityError::Invalid(why.to_owned()))
}

/// Validates a document. The error says where it is wrong.
pub(super) fn check_document(document: &str) -> Result<(), IdentityError> {
    if document.len() > POLICY_BYTES_MAX {
        let why = format!("A policy can have at most {POLICY_BYTES_MAX} bytes");
        return Err(IdentityError::LimitExceeded(why));
    }
    let read = Policy::parse_of_identity(document);
    read.map(drop)
        .map_err(|wrong| IdentityError::MalformedPolicy(wrong.to_string()))
}

/// Refuses documents that are not policies of an identity.
pub(crate) fn check_syntax<'a>(
    documents: impl IntoIterator<Item = &'a str>,
) -> Result<(), CatalogError> {
    for document in documents {
        Policy::parse_of_identity(document)
            .map_err(|why| CatalogError::Invalid(why.to_string()))?;
    }
    Ok(())
}

/// All inline policies of a user or a group must fit into its record.
pub(super) fn check_inline(identity: &Identity) -> Result<(), IdentityError> {
    check_inline_size(&identity.name, &identity.inline)
}

/// Checks the total size of an identity's inline policies, given as name and document.
///
/// # Errors
/// The rule that it breaks.
pub fn check_inline_size(whose: &str, inline: &[(String, String)]) -> Result<(), IdentityError> {
    let bytes: usize = inline
        .iter()
        .map(|(name, text)| name.len() + text.len())
        .sum();
    if bytes <= POLICY_BYTES_MAX + 1024 {
        return Ok(());
    }
    let why = format!(
        "The inline policies of {whose} would exceed {POLICY_BYTES_MAX} bytes in total: use managed policies"
    );
    Err(IdentityError::LimitExceeded(why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_paths_are_those_of_iam() {
        assert!(check_name("user", "a.b+c=d,e@f-g_H1", 64).is_ok());
        for wrong in ["", "a b", "a/b", "ä", "a:b", &"a".repeat(65)] {
            assert!(check_name("user", wrong, 64).is_err(), "{wrong:?}");
        }
        assert!(check_path("/").is_ok() && check_path("/a/b/").is_ok());
        for wrong in ["", "a/", "/a", "/a b/", "/\u{7f}/"] {
            assert!(check_path(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn a_tag_has_a_key_of_its_own() {
        let tag = |key: &str| (key.to_owned(), String::new());
        assert!(check_tags(&[tag("a"), tag("b")]).is_ok());
        assert!(check_tags(&[tag("a"), tag("a")]).is_err());
        assert!(check_tags(&[tag("a"), tag("A")]).is_err());
        assert!(check_tags(&[tag("")]).is_err());
        let many: Vec<_> = (0..=TAGS_MAX).map(|n| tag(&n.to_string())).collect();
        assert!(check_tags(&many).is_err() && check_tags(&many[1..]).is_ok());
    }
}
