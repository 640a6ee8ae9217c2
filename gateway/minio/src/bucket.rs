//! Translates and applies a bucket's settings, from the documents that any S3 store returns.

mod access;
mod condition_keys;
pub(crate) mod element;
mod lifecycle;

use crate::Omission;
use ringfort_catalog::{Bucket, BucketPolicy, Catalog, CatalogError, PolicySource, Quota, Sharing};
use ringfort_kms::{KeyName, KmsError};
use ringfort_policy::Effect;
use ringfort_s3::encryption::BucketEncryption;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::lifecycle::Lifecycle;
use ringfort_s3::names::BucketName;
use ringfort_s3::ownership::ObjectOwnership;
use ringfort_s3::settings::{BucketSettings, Setting};
use ringfort_s3::tags::TaggedResource;
use ringfort_s3::versioning::Versioning;
use ringfort_s3::xml;
use ringfort_types::access_list::AccessList;
use ringfort_types::extensions::{Extensions, encode};
use ringfort_types::labels::Tags;
use ringfort_types::locks::BucketLock;
use serde::Deserialize;
use std::collections::BTreeMap;

/// The settings to ask the source for.
#[rustfmt::skip]
pub const SUBRESOURCES: &[&str] = &[
    "accelerate", "acl", "analytics", "cors", "encryption", "intelligent-tiering", "inventory", "lifecycle", "logging", "metrics",
    "notification", "object-lock", "ownershipControls", "policy", "publicAccessBlock", "replication", "requestPayment", "tagging",
    "versioning", "website",
];
/// The name of MinIO's `quota.json` among the documents.
pub(crate) const QUOTA: &str = "quota";

/// Settings that are not imported, and what their documents contain if they are in use.
const UNSUPPORTED: [(&str, &[&str]); 7] = [
    ("accelerate", &[">Enabled<"]),
    ("analytics", &["<Id>"]),
    ("intelligent-tiering", &["<Id>"]),
    ("inventory", &["<Id>"]),
    ("metrics", &["<Id>"]),
    ("replication", &["<Rule>"]),
    ("requestPayment", &[">Requester<"]),
];

/// The source's answers by subresource, without those that are not set.
pub type BucketDocuments = BTreeMap<String, Vec<u8>>;

/// How the source evaluates policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// As MinIO does.
    Minio,
    /// As MinIO's fork Silo does.
    Silo,
    /// As AWS does.
    S3,
}

/// Grants to anonymous requests that may have had no effect at the source.
#[derive(Clone, Debug)]
pub struct PublicAccess {
    /// Which settings make them, such as `its policy`.
    pub what: &'static str,
    /// The text of the policy, and the stored form of the ACL.
    pub grants: (Option<String>, Vec<u8>),
    /// What is left of the policy without them.
    denials: Option<BucketPolicy>,
}

/// The settings that a bucket gets here.
#[derive(Clone, Debug)]
pub struct BucketPlan {
    /// Its versioning state.
    pub versioning: Versioning,
    /// Whether it has object lock.
    pub has_lock: bool,
    /// What is missing or different.
    pub omissions: Vec<Omission>,
    /// Set if it would open the bucket to the public, and the source may not have.
    pub public_access: Option<PublicAccess>,
    lock: BucketLock,
    tags: Tags,
    /// The stored form of the settings of S3's table.
    settings: Vec<(Setting, Option<Vec<u8>>)>,
    sharing: Sharing,
    policy: Option<BucketPolicy>,
    policy_source: Option<PolicySource>,
    lifecycle: Option<Lifecycle>,
    /// `None`: the source has not told.
    quota: Option<Quota>,
}

impl BucketPlan {
    /// Translates the documents. Changes nothing.
    ///
    /// # Errors
    /// If the catalog cannot be read.
    pub async fn new(
        catalog: &Catalog,
        bucket: &BucketName,
        account: &str,
        dialect: Dialect,
        documents: &BucketDocuments,
    ) -> Result<Self, CatalogError> {
        let mut source = Source {
            bucket: bucket.as_str(),
            documents,
            omissions: Vec::new(),
        };
        source.report_unsupported();
        let mut encryption = source.read("encryption", xml::encryption::read_encryption);
        if let Some(encryption) = &mut encryption {
            source.check_key(catalog, encryption).await?;
        }
        let lock = source.translate("object-lock", object_lock).flatten();
        let stated = source.translate("versioning", versioning);
        let versioning = lock
            .map(|_| Versioning::Enabled)
            .or(stated)
            .unwrap_or_default();
        let of_minio = source.document("policy").filter(|_| dialect != Dialect::S3);
        let policy_source = of_minio.map(|document| PolicySource {
            text: String::from_utf8_lossy(document).into_owned(),
            covers_versions: versioning != Versioning::Unversioned,
            is_silo: dialect == Dialect::Silo,
        });
        let mut policy = match source.document("policy") {
            Some(document) => {
                access::policy(
                    catalog,
                    bucket.as_str(),
                    policy_source.as_ref(),
                    document,
                    &mut source.omissions,
                )
                .await?
            }
            None => None,
        };
        let mut sharing = source.sharing(account);
        let mut settings = vec![(Setting::BucketEncryption, encryption.as_ref().map(encode))];
        for &setting in Setting::ALL
            .iter()
            .filter(|it| ![Setting::BucketEncryption, Setting::Replication].contains(it))
        {
            let name = setting.spec().sub_resource;
            let parsed = source.read(name, |document| setting.parse(document));
            if setting == Setting::PublicAccessBlock
                && parsed.is_none()
                && source.document(name).is_some()
            {
                policy = policy.filter(|policy| !policy.rules.is_public());
                sharing.list = sharing.list.without_public();
                source.skip(
                    name,
                    "without it, a public policy or ACL is not imported either",
                );
            }
            settings.push((setting, parsed.map(|parsed| parsed.encoded)));
        }
        let mut plan = Self {
            versioning,
            has_lock: lock.is_some(),
            public_access: None,
            lock: lock.unwrap_or_default(),
            tags: source
                .read("tagging", |document| {
                    xml::tagging::read_tagging(document, TaggedResource::Bucket)
                })
                .unwrap_or_default(),
            settings,
            sharing,
            policy,
            policy_source,
            lifecycle: source
                .translate("lifecycle", lifecycle::translate)
                .flatten(),
            quota: source.translate(QUOTA, quota),
            omissions: source.omissions,
        };
        // MinIO has no block above its buckets, so its policies tell the whole truth.
        if dialect == Dialect::S3 {
            plan.public_access = plan.find_public_access(catalog, bucket).await?;
        }
        Ok(plan)
    }

    async fn find_public_access(
        &self,
        catalog: &Catalog,
        bucket: &BucketName,
    ) -> Result<Option<PublicAccess>, CatalogError> {
        let mut stored = Extensions::new();
        for (setting, encoded) in &self.settings {
            stored.set_bytes(setting.spec().tag, encoded.clone());
        }
        let block = BucketSettings::decode(&stored)
            .ok()
            .and_then(|it| it.access_block);
        let block = block.as_deref().copied().unwrap_or_default();
        // Each Allow that is left is for everybody. One for a range of addresses counts too: here, those are other clients.
        let policy = self.policy.as_ref().filter(|it| {
            let is_restricted = block.restrict && it.rules.is_public();
            !is_restricted
                && it
                    .rules
                    .statements
                    .iter()
                    .any(|it| it.effect == Effect::Allow)
        });
        let what = match (policy, self.sharing.list.is_public() && !block.ignore_acls) {
            (Some(_), true) => "its policy with its ACL",
            (Some(_), false) => "its policy",
            (None, true) => "its ACL",
            (None, false) => return Ok(None),
        };
        let denials = match &self.policy {
            Some(policy) => access::denials(catalog, bucket.as_str(), policy).await?,
            None => None,
        };
        Ok(Some(PublicAccess {
            what,
            grants: (policy.map(|it| it.text.clone()), encode(&self.sharing.list)),
            denials,
        }))
    }

    /// Leaves out the grants of [`BucketPlan::public_access`].
    pub fn keep_private(&mut self) {
        if let Some(public) = self.public_access.take() {
            self.policy = public.denials;
            self.sharing.list = self.sharing.list.without_public();
        }
    }

    /// Applies what the copying of objects depends on. Nothing here grants access, or deletes, encrypts, locks or refuses an object.
    ///
    /// # Errors
    /// If the bucket cannot be changed. The call can be repeated.
    pub async fn prepare(&self, catalog: &Catalog, bucket: &Bucket) -> Result<(), CatalogError> {
        self.set_versioning_and_tags(catalog, bucket).await?;
        // Undoes an earlier `finish`: the source may no longer be public, and copied versions would get the bucket's defaults.
        let private = Sharing::new(ObjectOwnership::default(), &bucket.owner);
        catalog.set_sharing(bucket, &private).await?;
        catalog.set_policy(bucket, None).await?;
        if bucket.lifecycle.is_some() {
            catalog.set_lifecycle(bucket, None).await?;
        }
        if bucket.lock.is_some() {
            catalog
                .set_object_lock(bucket, &BucketLock::default())
                .await?;
        }
        // MinIO enforces quotas late, so its buckets can hold more.
        if self.quota.is_some() && bucket.quota != Quota::default() {
            catalog.set_bucket_quota(bucket, Quota::default()).await?;
        }
        catalog
            .set_setting(bucket, Setting::BucketEncryption.spec().tag, None)
            .await
    }

    /// Applies all settings, once the objects are complete.
    ///
    /// # Errors
    /// As [`BucketPlan::prepare`].
    pub async fn finish(&self, catalog: &Catalog, bucket: &Bucket) -> Result<(), CatalogError> {
        self.set_versioning_and_tags(catalog, bucket).await?;
        // The access block limits the policy, and the policy the ACL.
        for (setting, encoded) in &self.settings {
            catalog
                .set_setting(bucket, setting.spec().tag, encoded.clone())
                .await?;
        }
        match (&self.policy, &self.policy_source) {
            (Some(policy), Some(source)) => {
                catalog
                    .set_translated_policy(bucket, policy, source)
                    .await?
            }
            (policy, _) => catalog.set_policy(bucket, policy.as_ref()).await?,
        }
        catalog.set_sharing(bucket, &self.sharing).await?;
        catalog
            .set_lifecycle(bucket, self.lifecycle.as_ref())
            .await?;
        if let Some(quota) = self.quota {
            // The quota is the account's own, so that `mc quota` can change it.
            let mut limited = bucket.clone();
            limited.quota = quota;
            catalog.set_bucket_quota(bucket, quota).await?;
            catalog.mark_own_quota(&limited, true).await?;
        }
        if self.has_lock {
            catalog.set_object_lock(bucket, &self.lock).await?;
        }
        Ok(())
    }

    async fn set_versioning_and_tags(
        &self,
        catalog: &Catalog,
        bucket: &Bucket,
    ) -> Result<(), CatalogError> {
        // Neither versions nor object lock can be undone, even if the source's bucket was replaced.
        if self.versioning != Versioning::Unversioned && bucket.lock.is_none() {
            catalog.set_versioning(bucket, self.versioning).await?;
        }
        catalog.set_bucket_tags(bucket, &self.tags).await
    }
}

/// Reads documents, and reports those that it cannot.
struct Source<'a> {
    bucket: &'a str,
    documents: &'a BucketDocuments,
    omissions: Vec<Omission>,
}

impl<'a> Source<'a> {
    /// Some stores answer an unknown subresource with a listing, or with nothing.
    fn document(&self, name: &str) -> Option<&'a [u8]> {
        let document = self.documents.get(name)?;
        let is_unset = document.trim_ascii().is_empty()
            || name != "policy" && contains(document, "<ListBucketResult");
        (!is_unset).then_some(document)
    }

    fn read<T>(&mut self, name: &str, read: impl FnOnce(&[u8]) -> Result<T, S3Error>) -> Option<T> {
        self.translate(name, |document, _, _| read(document))
    }

    fn translate<T>(
        &mut self,
        name: &str,
        translate: impl FnOnce(&[u8], &str, &mut Vec<Omission>) -> Result<T, S3Error>,
    ) -> Option<T> {
        let translated = translate(self.document(name)?, &self.item(name), &mut self.omissions);
        translated
            .map_err(|error| self.skip(name, &format!("not imported: {}", error.message)))
            .ok()
    }

    fn report_unsupported(&mut self) {
        const REASON: &str = "not imported: Ringfort does not have this feature";
        for (name, marks) in UNSUPPORTED {
            if self
                .document(name)
                .is_some_and(|document| marks.iter().any(|mark| contains(document, mark)))
            {
                self.skip(name, REASON);
            }
        }
        let rules = self.document("notification").unwrap_or_default();
        if contains(rules, "<Event>") || contains(rules, "<EventBridgeConfiguration") {
            self.skip(
                "notification",
                "not imported: define the targets with `ringfort target create`, and set the rules again after the import",
            );
        }
        // MinIO's answer has an example in a comment.
        if self
            .read("logging", |document| {
                element::parse(document, "BucketLoggingStatus")
            })
            .is_some_and(|it| element::is_set(&it))
        {
            self.skip("logging", REASON);
        }
    }

    /// With a default key that does not exist, every upload would fail.
    async fn check_key(
        &mut self,
        catalog: &Catalog,
        encryption: &mut BucketEncryption,
    ) -> Result<(), CatalogError> {
        let Some(default) = &mut encryption.default else {
            return Ok(());
        };
        let Some(id) = &default.key_id else {
            return Ok(());
        };
        let found = match KeyName::from_key_id(id) {
            Ok(name) => catalog.kms().current(&name).await.map(drop),
            Err(error) => Err(error),
        };
        match found {
            Err(why @ (KmsError::NoSuchKey(_) | KmsError::Invalid(_))) => {
                self.skip(
                    "encryption",
                    &format!("new objects use the master key, because {why}"),
                );
                default.key_id = None;
                Ok(())
            }
            found => Ok(found?),
        }
    }

    /// ACLs stay off, unless the source has turned them on or the bucket needs its own.
    fn sharing(&mut self, account: &str) -> Sharing {
        let list = self.translate("acl", |document, item, omissions| {
            access::access_list(document, account, item, omissions)
        });
        let ownership = self.read("ownershipControls", xml::ownership::read_ownership);
        match list.filter(AccessList::is_public) {
            Some(list) if ownership != Some(ObjectOwnership::BucketOwnerEnforced) => {
                Sharing { ownership, list }
            }
            _ => Sharing::new(ownership.unwrap_or_default(), account),
        }
    }

    fn item(&self, name: &str) -> String {
        format!("bucket {}: {name}", self.bucket)
    }

    fn skip(&mut self, name: &str, reason: &str) {
        self.omissions
            .push(Omission::skipped(&self.item(name), reason));
    }
}

fn contains(document: &[u8], mark: &str) -> bool {
    String::from_utf8_lossy(document).contains(mark)
}

fn versioning(
    document: &[u8],
    item: &str,
    omissions: &mut Vec<Omission>,
) -> Result<Versioning, S3Error> {
    let root = element::parse(document, "VersioningConfiguration")?;
    for extra in root
        .children
        .iter()
        .filter(|it| it.name != "Status" && element::is_set(it))
    {
        let what = format!("{} {}", extra.name, extra.text_at(&["Prefix"]));
        omissions.push(Omission::skipped(
            item,
            format!("left out {}, which Ringfort does not have", what.trim_end()),
        ));
    }
    Ok(match root.text_at(&["Status"]) {
        "Enabled" => Versioning::Enabled,
        "Suspended" => Versioning::Suspended,
        _ => Versioning::Unversioned,
    })
}

/// The objects keep their locks even if the default cannot be read.
fn object_lock(
    document: &[u8],
    item: &str,
    omissions: &mut Vec<Omission>,
) -> Result<Option<BucketLock>, S3Error> {
    let mut root = element::parse(document, "ObjectLockConfiguration")?;
    root.children.retain(element::is_set);
    if root.children.is_empty() {
        return Ok(None);
    }
    Ok(Some(
        xml::object_lock::read_configuration(root.to_xml().as_bytes()).unwrap_or_else(|error| {
            omissions.push(Omission::skipped(
                item,
                format!("left out the default retention: {}", error.message),
            ));
            BucketLock::default()
        }),
    ))
}

pub(crate) fn quota(
    document: &[u8],
    item: &str,
    omissions: &mut Vec<Omission>,
) -> Result<Quota, S3Error> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Written {
        quota: u64,
        size: u64,
        rate: u64,
        requests: u64,
        quotatype: String,
    }
    let invalid = |why: String| S3Error::with_message(ErrorCode::InvalidArgument, why);
    let written: Written =
        serde_json::from_slice(document).map_err(|error| invalid(error.to_string()))?;
    if !["", "hard"].contains(&written.quotatype.as_str()) {
        return Err(invalid(format!(
            "Ringfort has no {} quotas",
            written.quotatype
        )));
    }
    if written.rate > 0 || written.requests > 0 {
        omissions.push(Omission::skipped(
            item,
            "left out its rate limits: set them with `ringfort bucket`",
        ));
    }
    Ok(Quota {
        objects: None,
        bytes: [written.size, written.quota]
            .into_iter()
            .find(|bytes| *bytes > 0),
    })
}
