//! A bucket's settings as the catalog keeps them, to and from their form in a set-up.

use super::xml::{Form, to_document};
use super::{BucketSetting, BucketSetup, Feed, SnapshotSchedule, documents};
use crate::error::{At as _, remark, under};
use crate::model::RateLimit;
use crate::policy::document_of;
use crate::values::{Document, boolean};
use ringfort_admin_api::feed::RETENTION_S_MAX;
use ringfort_admin_api::setup::Remark;
use ringfort_admin_api::target::MessageFormat;
use ringfort_catalog::{Bucket, BucketPolicy, Compression, Quota, SHARD_COUNT, Sharing};
use ringfort_notify::dialect_of;
use ringfort_replication::SITE_REMOTE;
use ringfort_s3::event::Dialect;
use ringfort_s3::lifecycle::{Lifecycle, TransitionMinimumSize};
use ringfort_s3::notification::Notifications;
use ringfort_s3::ownership::ObjectOwnership;
use ringfort_s3::public_access_block::PublicAccessBlock;
use ringfort_s3::settings::BucketSettings;
use ringfort_s3::switched_off::SwitchedOff;
use ringfort_s3::tags::{TaggedResource, to_set};
use ringfort_s3::versioning::Versioning;
use ringfort_s3::xml;
use ringfort_types::access_list::AccessList;
use ringfort_types::labels::Tags;
use ringfort_types::locks::BucketLock;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

const ACCELERATION: &str = "acceleration";
const MFA_DELETE: &str = "mfa_delete";

/// Validated settings.
#[derive(Clone)]
pub(crate) struct Settings {
    name: String,
    owner: String,
    pub(crate) shards: u16,
    pub(crate) versioning: Versioning,
    pub(crate) lock: Option<BucketLock>,
    pub(crate) sharing: Sharing,
    pub(crate) policy: Option<BucketPolicy>,
    pub(crate) lifecycle: Option<Lifecycle>,
    pub(crate) notifications: Notifications,
    /// Without the replication rule that `ringfort site` keeps.
    pub(crate) table: BucketSettings,
    pub(crate) tags: Tags,
    pub(crate) quota: Quota,
    pub(crate) rate_limit: ringfort_catalog::RateLimit,
    pub(crate) compression: Option<Compression>,
    pub(crate) feed: Feed,
    pub(crate) snapshot_schedule: Option<ringfort_catalog::SnapshotSchedule>,
}

impl Settings {
    /// The patterns here and in [`Settings::describe`] name every field, so a new setting compiles only once set-ups cover it.
    pub(crate) fn of(bucket: &Bucket, tags: &Tags) -> Self {
        let Bucket {
            name,
            reference,
            owner,
            versioning,
            lifecycle,
            notifications,
            settings,
            lock,
            quota,
            rate_limit,
            compression,
            policy,
            sharing,
            feed,
            snapshot_schedule,
            // These tell what has happened to the bucket, or where it is.
            region: _,
            created_ms: _,
            pairing: _,
            policy_source: _,
            has_unasked_versions: _,
            has_replicas: _,
            role: _,
            handed_over_ms: _,
            kept: _,
            import: _,
            snapshots: _,
            as_of: _,
            required_generation: _,
        } = bucket;
        let mut table = settings.clone();
        if let Some(rules) = &mut table.replication {
            let rules = &mut Arc::make_mut(rules).rules;
            rules.retain(|rule| rule.destination.remote != SITE_REMOTE);
        }
        table.replication.take_if(|it| it.rules.is_empty());
        Self {
            name: name.as_str().to_owned(),
            owner: owner.clone(),
            shards: reference.shard_count,
            versioning: *versioning,
            lock: *lock,
            sharing: sharing.clone(),
            policy: policy.as_deref().cloned(),
            lifecycle: lifecycle.as_deref().cloned(),
            notifications: notifications.clone(),
            table,
            tags: tags.clone(),
            quota: *quota,
            rate_limit: *rate_limit,
            compression: *compression,
            snapshot_schedule: *snapshot_schedule,
            feed: Feed {
                enabled: feed.is_enabled,
                retention_s: feed.retention_s,
            },
        }
    }

    /// Reads all settings of `wanted`. Those that are wrong stay unset, and are returned.
    pub(crate) fn read(
        (owner, name): (&str, &str),
        wanted: &BucketSetup,
    ) -> (Self, Vec<(BucketSetting, Remark)>) {
        let mut settings = Self {
            name: name.to_owned(),
            owner: owner.to_owned(),
            shards: wanted.shards.unwrap_or(SHARD_COUNT),
            versioning: Versioning::Unversioned,
            lock: None,
            sharing: Sharing::new(ObjectOwnership::default(), owner),
            policy: None,
            lifecycle: None,
            notifications: Notifications::default(),
            table: BucketSettings::default(),
            tags: Tags::new(),
            quota: Quota::default(),
            rate_limit: ringfort_catalog::RateLimit::default(),
            compression: None,
            feed: Feed::default(),
            snapshot_schedule: None,
        };
        let mistakes = settings.take_all(wanted, BucketSetting::ALL);
        (settings, mistakes)
    }

    /// Takes these settings from `wanted`, where absent means unset. Returns those that are wrong.
    pub(super) fn take_all(
        &mut self,
        wanted: &BucketSetup,
        settings: &[BucketSetting],
    ) -> Vec<(BucketSetting, Remark)> {
        let mistakes = settings.iter().filter_map(|setting| {
            let mistake = self.take(*setting, wanted).err()?;
            Some((*setting, under(setting.name(), mistake)))
        });
        mistakes.collect()
    }

    fn take(&mut self, setting: BucketSetting, wanted: &BucketSetup) -> Result<(), Remark> {
        let text = |it: &Option<Document>| it.as_ref().map_or(Value::from(""), Document::as_text);
        let table = &mut self.table;
        match setting {
            BucketSetting::PublicAccessBlock => {
                let read = xml::public_access_block::read_public_access_block;
                let block = Form::new("PublicAccessBlockConfiguration", "Rules")
                    .read(&text(&wanted.public_access_block), read);
                table.access_block = block?.map(Arc::new);
            }
            BucketSetting::Encryption => {
                table.encryption = documents::encryption(&text(&wanted.encryption))?.map(Arc::new);
            }
            BucketSetting::Versioning => {
                self.versioning = versioning(wanted.versioning.as_deref().unwrap_or("off"))?;
            }
            BucketSetting::ObjectLock => {
                self.lock = documents::object_lock(&text(&wanted.object_lock))?;
            }
            BucketSetting::Policy => {
                self.policy = documents::policy(&text(&wanted.policy), &self.name)?;
            }
            BucketSetting::Ownership => {
                self.sharing.ownership = ownership(wanted.ownership.as_deref())?;
            }
            BucketSetting::Acl => {
                self.sharing.list = documents::access_list(&text(&wanted.acl), &self.owner)?;
            }
            BucketSetting::Quota => self.quota = wanted.quota.unwrap_or_default().into(),
            BucketSetting::RateLimit => {
                let limit = wanted.rate_limit.clone().unwrap_or_default();
                if limit.shared_with.is_some() {
                    return Err(remark(&["shared_with"], "a bucket shares no limit"));
                }
                limit.limit().check().at(&[])?;
                self.rate_limit = limit.limit();
            }
            BucketSetting::Compression => {
                let word = wanted.compression.as_deref();
                self.compression = word.map(str::parse).transpose().at(&[])?;
            }
            BucketSetting::Tags => {
                let tags = wanted.tags.clone().into_iter().flatten().collect();
                let tags = to_set(TaggedResource::Bucket, tags);
                self.tags = tags.map_err(|error| remark(&[], error.message))?;
            }
            BucketSetting::Cors => {
                let cors = Form::new("CORSConfiguration", "CORSRules")
                    .read(&text(&wanted.cors), xml::cors::read_cors);
                table.cors = cors?.map(Arc::new);
            }
            BucketSetting::Website => {
                let website = Form::new("WebsiteConfiguration", "RoutingRules")
                    .read(&text(&wanted.website), xml::website::read_website);
                table.website = website?.map(Arc::new);
            }
            BucketSetting::Feed => {
                let feed = wanted.feed.unwrap_or_default();
                if (feed.retention_s).is_some_and(|it| !(1..=RETENTION_S_MAX).contains(&it)) {
                    let why = "the retention must be 1 second to 366 days";
                    return Err(remark(&["retention_s"], why));
                }
                self.feed = feed;
            }
            BucketSetting::Notifications => {
                let rules = Form::new("NotificationConfiguration", "QueueConfigurations")
                    .read(&text(&wanted.notifications), |xml| {
                        xml::notification::read_notifications(xml)
                    });
                self.notifications = rules?.unwrap_or_default();
            }
            BucketSetting::Replication => {
                let rules = documents::replication(&text(&wanted.replication), &self.name)?;
                table.replication = rules.map(Arc::new);
            }
            BucketSetting::Lifecycle => {
                self.lifecycle = documents::lifecycle(&text(&wanted.lifecycle))?;
            }
            BucketSetting::SnapshotSchedule => {
                self.snapshot_schedule = schedule(wanted.snapshot_schedule.unwrap_or_default())?;
            }
            BucketSetting::SwitchedOff => {
                let mut names = wanted.switched_off.clone().unwrap_or_default();
                let switched_off = SwitchedOff {
                    acceleration: names.remove(ACCELERATION),
                    mfa_delete: names.remove(MFA_DELETE),
                };
                if let Some(other) = names.first() {
                    return Err(remark(&[other], "give acceleration or mfa_delete"));
                }
                table.switched_off = switched_off;
            }
        }
        Ok(())
    }

    /// The settings in the one form that an export has.
    pub(crate) fn describe(&self) -> BucketSetup {
        let BucketSettings {
            cors,
            website,
            encryption,
            replication,
            access_block,
            switched_off:
                SwitchedOff {
                    acceleration,
                    mfa_delete,
                },
        } = &self.table;
        let switched_off = [(ACCELERATION, *acceleration), (MFA_DELETE, *mfa_delete)];
        let switched_off = switched_off.iter().filter(|(_, is_off)| *is_off);
        let switched_off: BTreeSet<_> = switched_off.map(|it| it.0.to_owned()).collect();
        let ownership = self.sharing.ownership.map_or("none", ObjectOwnership::name);
        let has_rules = !self.notifications.rules.is_empty();
        BucketSetup {
            shards: Some(self.shards),
            public_access_block: access_block
                .as_deref()
                .map(|it| to_document(&xml::public_access_block::write_public_access_block(it))),
            encryption: encryption.as_deref().map(|it| {
                let long = || to_document(&xml::encryption::write_encryption(it));
                documents::short_encryption(it).map_or_else(long, Document)
            }),
            versioning: self.versioning.status().map(str::to_ascii_lowercase),
            object_lock: self.lock.map(|it| Document(documents::describe_lock(&it))),
            policy: self.policy.as_ref().map(|it| document_of(&it.text)),
            ownership: Some(ownership.to_owned()),
            acl: self.has_grants().then(|| {
                let whole = xml::access_control::write_access_control(&self.sharing.list);
                let mut list = to_document(&whole);
                if let Value::Object(members) = &mut list.0 {
                    members.remove("Owner");
                }
                list
            }),
            quota: (!self.quota.is_none()).then(|| self.quota.into()),
            rate_limit: (!self.rate_limit.is_none()).then(|| RateLimit::of(self.rate_limit, None)),
            compression: self.compression.map(|it| it.to_string()),
            tags: (!self.tags.is_empty()).then(|| self.tags.iter().cloned().collect()),
            cors: (cors.as_deref()).map(|it| to_document(&xml::cors::write_cors(it))),
            website: (website.as_deref()).map(|it| to_document(&xml::website::write_website(it))),
            feed: Some(self.feed).filter(|it| *it != Feed::default()),
            notifications: has_rules
                .then(|| to_document(&xml::notification::write_notifications(&self.notifications))),
            replication: (replication.as_deref())
                .map(|it| to_document(&xml::replication::write_replication(it))),
            lifecycle: self.lifecycle.as_ref().map(describe_lifecycle),
            snapshot_schedule: self.snapshot_schedule.map(|it| SnapshotSchedule {
                every_s: Some(it.every_seconds),
                keep: Some(it.keep),
            }),
            switched_off: Some(switched_off).filter(|it| !it.is_empty()),
        }
    }

    /// Whether its access control list says more than that the owner has full control.
    pub(crate) fn has_grants(&self) -> bool {
        self.sharing.list != AccessList::private(&self.owner)
    }

    /// The id of the KMS key that seals new objects, unless that is the master key.
    pub(crate) fn kms_key(&self) -> Option<&str> {
        let default = self.table.encryption.as_ref()?.default.as_ref()?;
        default.key_id.as_deref()
    }

    /// Refuses notification rules that would select nothing in the format of their target.
    pub(crate) fn check_dialect(&self, target: &str, format: MessageFormat) -> Result<(), String> {
        let rules = self.notifications.rules.iter();
        let mut plain =
            rules.filter(|it| it.target() == target && dialect_of(format, it) == Dialect::Aws);
        plain
            .find_map(|it| it.needs_minio_for())
            .map_or(Ok(()), |part| {
                Err(format!(
                    "{part} needs MinIO's dialect: give the target {target} `format: minio`"
                ))
            })
    }

    /// The storage classes to which its lifecycle rules move objects.
    pub(crate) fn classes(&self) -> BTreeSet<&str> {
        let rules = self.lifecycle.iter().flat_map(|it| &it.rules);
        let transitions = rules
            .filter(|it| it.is_enabled)
            .flat_map(|it| &it.transitions);
        transitions.map(|it| it.class.as_str()).collect()
    }

    pub(crate) fn access_block(&self) -> PublicAccessBlock {
        let block = self.table.access_block.as_deref();
        block.copied().unwrap_or_default()
    }
}

fn versioning(word: &str) -> Result<Versioning, Remark> {
    match (word.to_ascii_lowercase().as_str(), boolean(word)) {
        ("enabled", _) | (_, Some(true)) => Ok(Versioning::Enabled),
        ("suspended", _) => Ok(Versioning::Suspended),
        (_, Some(false)) => Ok(Versioning::Unversioned),
        _ => Err(remark(&[], "give enabled, suspended or off")),
    }
}

fn schedule(
    wanted: SnapshotSchedule,
) -> Result<Option<ringfort_catalog::SnapshotSchedule>, Remark> {
    let (every_seconds, keep) = match (wanted.every_s, wanted.keep) {
        (None, None) => return Ok(None),
        (Some(every_seconds), Some(keep)) => (every_seconds, keep),
        _ => return Err(remark(&[], "give both `every_s` and `keep`")),
    };
    ringfort_admin_api::snapshot::SnapshotSchedule {
        every_seconds,
        keep,
    }
    .check()
    .at(&[])?;
    Ok(Some(ringfort_catalog::SnapshotSchedule {
        every_seconds,
        keep,
    }))
}

fn ownership(name: Option<&str>) -> Result<Option<ObjectOwnership>, Remark> {
    let why = "give BucketOwnerEnforced, BucketOwnerPreferred, ObjectWriter or none";
    match name {
        None => Ok(Some(ObjectOwnership::default())),
        Some("none") => Ok(None),
        Some(name) => ObjectOwnership::from_name(name)
            .map(Some)
            .ok_or(why)
            .at(&[]),
    }
}

fn describe_lifecycle(lifecycle: &Lifecycle) -> Document {
    let mut document = to_document(&xml::lifecycle::write_lifecycle(lifecycle));
    if let Value::Object(members) = &mut document.0
        && lifecycle.smallest != TransitionMinimumSize::default()
    {
        let smallest = lifecycle.smallest.name();
        members.insert(documents::SMALLEST.to_owned(), smallest.into());
    }
    document
}
