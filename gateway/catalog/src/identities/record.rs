//! The stored form of users, groups and managed policies, and of the access key fields that are stored as extensions.

use crate::CatalogError;
use crate::error::corrupt;
use crate::model::key::{IdentityRef, KeyNotes, KeyTerms, iam_arn};
use crate::record::{KeyRecord, Record, RecordError, read_extension, records};
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use ringfort_types::manifest::Extensions;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// How the paths of imported users, groups and policies begin.
pub const IMPORT_PATH_PREFIX: &str = "/minio/";

const KEY_TERMS: Extension<KeyTerms> = Extension::new(ExtensionTag::KEY_TERMS);
/// The owners of an access key's buckets. Without it, they are matched by name.
const BUCKET_OWNERS: Extension<BTreeMap<String, String>> =
    Extension::new(ExtensionTag::optional(51));
/// The key whose rate limit this one shares. Without it, the key has an allowance of its own.
const LIMIT_HOLDER: Extension<String> = Extension::new(ExtensionTag::optional(80));
/// What MinIO's clients have said about an access key. No decision depends on it.
const KEY_NOTES: Extension<KeyNotes> = Extension::new(ExtensionTag::optional(52));
/// Marks a server's first key. Without it, the key has no right over the cluster.
const OPERATOR: Extension<()> = Extension::new(ExtensionTag::optional(82));
/// The number and the creation time of a policy's version, and the document that it was translated from.
const POLICY_SOURCE: Extension<(u32, u64, String)> = Extension::new(ExtensionTag::optional(53));

/// The kinds of identity that can have policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum IdentityKind {
    /// Has access keys, and is in groups.
    User,
    /// Holds the policies that its users share.
    Group,
    /// Is assumed by others, temporarily.
    Role,
}

impl IdentityKind {
    /// Its name in registers, ARNs and messages.
    pub const fn name(self) -> &'static str {
        self.into_str()
    }
}

/// A user, a group or a role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The account that it belongs to.
    pub account: String,
    /// Its name.
    pub name: String,
    /// Its place in the account's hierarchy, such as `/` or `/team/`.
    pub path: String,
    /// Its id.
    pub id: String,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    /// How many renames have been started. Distinguishes the copies made by different attempts.
    pub(crate) renames: u32,
    /// Its inline policies as name and document, sorted by name.
    pub inline: Vec<(String, String)>,
    /// Its attached managed policies, sorted by name.
    pub attached: Vec<IdentityRef>,
    /// The groups that a user is in, sorted by name.
    pub groups: Vec<IdentityRef>,
    /// The ids of a user's access keys, in order of creation. A listed key may not exist.
    pub keys: Vec<String>,
    /// Keys and values.
    pub tags: Vec<(String, String)>,
    pub(crate) extensions: Extensions,
}

#[cfg(test)]
ringfort_pins::pin!(
    "catalog-identities",
    types: [Identity, ManagedPolicy],
    extensions: [KEY_TERMS, BUCKET_OWNERS, LIMIT_HOLDER],
);

#[cfg(test)]
mod notes_pin {
    use super::{KEY_NOTES, KeyNotes, POLICY_SOURCE};

    ringfort_pins::pin!("catalog-minio-notes", types: [KeyNotes], extensions: [KEY_NOTES, POLICY_SOURCE]);
}

impl Identity {
    /// A link to it.
    pub fn link(&self) -> IdentityRef {
        IdentityRef {
            name: self.name.clone(),
            id: self.id.clone(),
        }
    }

    /// Its ARN.
    pub fn arn(&self, kind: IdentityKind) -> String {
        arn(&self.account, kind.name(), &self.path, &self.name)
    }
}

/// A policy that several users and groups may have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagedPolicy {
    /// The account that it belongs to; empty for AWS's policies, which all accounts share.
    pub account: String,
    /// Its name.
    pub name: String,
    /// As [`Identity::path`].
    pub path: String,
    /// Its id.
    pub id: String,
    /// A free-form description.
    pub description: String,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    /// When its document was last changed, milliseconds since 1970.
    pub updated_ms: u64,
    /// In ascending order of number; never empty.
    pub versions: Vec<PolicyVersion>,
    /// The number of the default version.
    pub default: u32,
    /// Keys and values.
    pub tags: Vec<(String, String)>,
    pub(crate) extensions: Extensions,
}

/// A version of a managed policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyVersion {
    /// Its number, from 1.
    pub number: u32,
    /// The document as it was set.
    pub document: String,
    /// Milliseconds since 1970.
    pub created_ms: u64,
}

impl ManagedPolicy {
    /// A link to it.
    pub fn link(&self) -> IdentityRef {
        IdentityRef {
            name: self.name.clone(),
            id: self.id.clone(),
        }
    }

    /// Its ARN.
    pub fn arn(&self) -> String {
        arn(&self.account, "policy", &self.path, &self.name)
    }

    /// A version by its number.
    pub fn version(&self, number: u32) -> Option<&PolicyVersion> {
        let mut versions = self.versions.iter();
        versions.find(|version| version.number == number)
    }

    /// The document of the default version.
    pub fn document(&self) -> &str {
        let version = self.version(self.default);
        version.map_or("", |version| &version.document)
    }

    /// The document in MinIO's dialect that the default version was translated from, if it was.
    ///
    /// # Errors
    /// If it cannot be decoded.
    pub fn source(&self) -> Result<Option<String>, CatalogError> {
        let read = read_extension(&self.extensions, POLICY_SOURCE, "its source");
        let stored = read.map_err(|source| corrupt(format!("the policy {}", self.name), source))?;
        let default = self.version(self.default);
        let default = default.map(|it| (it.number, it.created_ms));
        Ok(stored.and_then(|(number, created_ms, text)| {
            (default == Some((number, created_ms))).then_some(text)
        }))
    }

    /// Whether it was translated from MinIO's dialect.
    ///
    /// # Errors
    /// As [`ManagedPolicy::source`].
    pub fn is_from_minio(&self) -> Result<bool, CatalogError> {
        Ok(self.path.starts_with(IMPORT_PATH_PREFIX) || self.source()?.is_some())
    }

    pub(super) fn set_source(&mut self, text: &str) {
        let default = self.version(self.default);
        let source = default.map(|it| (it.number, it.created_ms, text.to_owned()));
        self.extensions.set(POLICY_SOURCE, source.as_ref());
    }
}

fn arn(account: &str, kind: &str, path: &str, name: &str) -> String {
    iam_arn(account, &format!("{kind}{path}{name}"))
}

impl KeyTerms {
    pub(crate) fn to_extensions(&self) -> Extensions {
        let mut extensions = Extensions::new();
        self.write_to(&mut extensions);
        extensions
    }

    fn write_to(&self, extensions: &mut Extensions) {
        extensions.set(BUCKET_OWNERS, self.bucket_owners.as_ref());
        extensions.set(LIMIT_HOLDER, self.limit_holder.as_ref());
        extensions.set(KEY_NOTES, self.notes.as_deref());
        extensions.set(OPERATOR, self.is_operator.then_some(&()));
        extensions.set(KEY_TERMS, (!self.are_plain()).then_some(self));
    }
}

impl KeyRecord {
    /// The terms of the key.
    ///
    /// # Errors
    /// If they cannot be decoded.
    pub(crate) fn terms(&self) -> Result<KeyTerms, RecordError> {
        let terms: Option<KeyTerms> = read_extension(&self.extensions, KEY_TERMS, "its terms")?;
        Ok(KeyTerms {
            bucket_owners: read_extension(&self.extensions, BUCKET_OWNERS, "its buckets")?,
            limit_holder: read_extension(&self.extensions, LIMIT_HOLDER, "its rate limit")?,
            notes: read_extension(&self.extensions, KEY_NOTES, "its notes")?.map(Box::new),
            is_operator: read_extension(&self.extensions, OPERATOR, "its rights")?.is_some(),
            ..terms.unwrap_or_default()
        })
    }

    pub(crate) fn set_limit_holder(&mut self, holder: Option<&String>) {
        self.extensions.set(LIMIT_HOLDER, holder);
    }

    /// Replaces the key's terms.
    pub(crate) fn set_terms(&mut self, terms: &KeyTerms) {
        terms.write_to(&mut self.extensions);
    }
}

records!(Identity, ManagedPolicy);

/// A record whose id, unlike its name, is never reused.
pub(super) trait Identified: Record {
    fn id(&self) -> &str;
}

impl Identified for Identity {
    fn id(&self) -> &str {
        &self.id
    }
}

impl Identified for ManagedPolicy {
    fn id(&self) -> &str {
        &self.id
    }
}

#[cfg(test)]
mod operator_pin {
    use super::OPERATOR;

    ringfort_pins::pin!("catalog-operator-key", extensions: [OPERATOR]);
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::Role;
    use crate::record::{decode, encode};

    #[test]
    fn terms_read_back_and_keep_releases_out_that_would_pass_them_over() {
        let mut record = KeyRecord {
            id: "id".to_owned(),
            secret: "s".to_owned(),
            name: "n".to_owned(),
            owner: "a".to_owned(),
            role: Role::ReadOnly,
            buckets: None,
            created_ms: 1,
            extensions: KeyTerms::default().to_extensions(),
        };
        // Plain terms need no extension, so the version byte stays 1.
        assert_eq!(encode(&record)[0], 1);
        assert!(record.terms().unwrap().are_plain());
        let terms = KeyTerms {
            expires_ms: Some(9),
            policy: Some("{}".to_owned()),
            ..KeyTerms::default()
        };
        record.extensions = terms.to_extensions();
        let bytes = encode(&record);
        assert_eq!(bytes[0], 2);
        assert_eq!(decode::<KeyRecord>(&bytes).unwrap().terms().unwrap(), terms);
        record.extensions = vec![(ExtensionTag::KEY_TERMS.tag(), vec![7])].into();
        assert!(record.terms().is_err());
    }

    #[test]
    fn a_key_ends_at_its_time_and_while_it_is_off() {
        let mut terms = KeyTerms::default();
        assert!(terms.hold_at(u64::MAX));
        terms.expires_ms = Some(10);
        assert!(terms.hold_at(9) && !terms.hold_at(10));
        terms.is_inactive = true;
        assert!(!terms.hold_at(9));
    }
}
