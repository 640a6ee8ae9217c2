//! A bucket's policy, in its record. Each change raises the generation: once it is done, the old
//! settings admit nobody.

use super::Catalog;
use super::bucket_register::{raising, register_name};
use super::buckets::CreateOutcome;
use super::error::CatalogError;
use super::identities::{Identity, bindings};
use super::model::bucket::{Bucket, BucketPolicy, PolicySource, Sharing};
use super::record::{BucketRecord, RecordError, read_extension};
use crate::error::corrupt;
use ringfort_policy::Policy;
use ringfort_s3::names::BucketName;
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use ringfort_wire::task::boxed;

/// The hash of a policy's text, and what that text was translated from.
const SOURCE: Extension<([u8; 32], PolicySource)> =
    Extension::new(ExtensionTag::BUCKET_POLICY_SOURCE);

#[cfg(test)]
ringfort_pins::pin!("catalog-policy-source", types: [PolicySource], extensions: [SOURCE]);

impl BucketRecord {
    /// The policy; `None`: there is none.
    ///
    /// # Errors
    /// If it cannot be decoded.
    pub(super) fn policy(&self) -> Result<Option<BucketPolicy>, RecordError> {
        let malformed = |why: String| RecordError::Malformed(format!("its policy: {why}"));
        let Some(bytes) = self.extensions.bytes(ExtensionTag::BUCKET_POLICY) else {
            return Ok(None);
        };
        let text = String::from_utf8(bytes.to_vec()).map_err(|why| malformed(why.to_string()))?;
        let mut rules =
            Policy::parse(&text, &self.name).map_err(|why| malformed(why.to_string()))?;
        rules.bind(bindings::read(&self.extensions, &text)?);
        Ok(Some(BucketPolicy { text, rules }))
    }

    /// What the current policy was translated from.
    ///
    /// # Errors
    /// If it cannot be decoded.
    pub(super) fn policy_source(&self) -> Result<Option<PolicySource>, RecordError> {
        let stored = read_extension(&self.extensions, SOURCE, "its policy's source")?;
        let text = self.extensions.bytes(ExtensionTag::BUCKET_POLICY);
        let text = String::from_utf8_lossy(text.unwrap_or_default());
        let current = stored.filter(|(hash, _)| *hash == bindings::hash_of(&text));
        Ok(current.map(|(_, source)| source))
    }

    /// The record with this policy and its bindings; `None`: without one.
    pub(super) fn with_policy(mut self, policy: Option<&BucketPolicy>) -> Self {
        if self.extensions.bytes(ExtensionTag::BUCKET_POLICY) != policy.map(|it| it.text.as_bytes())
        {
            self.extensions.set(SOURCE, None);
        }
        match policy {
            Some(policy) => {
                bindings::write(&mut self.extensions, &policy.text, policy.rules.bindings())
            }
            None => self.extensions.set(bindings::BINDINGS, None),
        }
        self.extensions.set_bytes(
            ExtensionTag::BUCKET_POLICY,
            policy.map(|policy| policy.text.as_bytes().to_vec()),
        );
        self
    }
}

impl Catalog {
    /// Creates a bucket together with its policy. An existing bucket keeps its own.
    ///
    /// # Errors
    /// As [`Catalog::create_bucket`].
    #[boxed]
    pub async fn create_bucket_with_policy(
        &self,
        name: &BucketName,
        owner: &str,
        sharing: &Sharing,
        policy: Option<&BucketPolicy>,
    ) -> Result<CreateOutcome, CatalogError> {
        self.insert_bucket(name, owner, |record| {
            record.with_sharing(sharing).with_policy(policy)
        })
        .await
    }

    /// Replaces a bucket's policy with one that has already been validated; `None` removes it.
    ///
    /// # Errors
    /// `NoSuchBucket`; or if the register or the rows' nodes could not be reached, in which case the next lookup of the bucket
    /// finishes the change.
    #[boxed]
    pub async fn set_policy(
        &self,
        bucket: &Bucket,
        policy: Option<&BucketPolicy>,
    ) -> Result<(), CatalogError> {
        self.change_rules(bucket, &|record| {
            let is_same = record
                .policy()
                .is_ok_and(|stored| stored.as_ref() == policy);
            Ok((!is_same).then(|| raising(record).with_policy(policy)))
        })
        .await
    }

    /// Replaces a bucket's policy with a translation. The same write stores its source, if the feature level allows that.
    ///
    /// # Errors
    /// As [`Catalog::set_policy`].
    #[boxed]
    pub async fn set_translated_policy(
        &self,
        bucket: &Bucket,
        policy: &BucketPolicy,
        source: &PolicySource,
    ) -> Result<(), CatalogError> {
        if self.level() < Some(ExtensionTag::BUCKET_POLICY_SOURCE.level()) {
            return self.set_policy(bucket, Some(policy)).await;
        }
        let stored = (bindings::hash_of(&policy.text), source.clone());
        self.change_rules(bucket, &|record| {
            let mut next = raising(record).with_policy(Some(policy));
            next.extensions.set(SOURCE, Some(&stored));
            let is_same =
                next.policy() == record.policy() && next.policy_source() == record.policy_source();
            Ok((!is_same).then_some(next))
        })
        .await
    }

    /// Binds a user in the bucket's policy, if that names the user without its id.
    pub(super) async fn bind_in_bucket(
        &self,
        bucket: &Bucket,
        user: &Identity,
    ) -> Result<(), CatalogError> {
        self.change_rules(bucket, &|record| {
            let policy = record
                .policy()
                .map_err(|source| corrupt(register_name(&bucket.name), source))?;
            Ok(policy.and_then(|mut policy| {
                policy.rules.bind(bindings::with_user(&policy.rules, user)?);
                Some(raising(record).with_policy(Some(&policy)))
            }))
        })
        .await
    }
}
