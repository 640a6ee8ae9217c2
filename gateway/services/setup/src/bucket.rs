//! A bucket in a set-up, and the list of its settings.

mod change;
mod documents;
mod settings;
mod xml;

pub use change::match_bucket;
pub(crate) use change::{change_bucket, create_bucket};
pub(crate) use documents::lifecycle;
pub(crate) use settings::Settings;

use crate::model::{Quota, RateLimit};
use crate::values::Document;
use ringfort_catalog::Bucket;
use ringfort_types::labels::Tags;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

macro_rules! bucket_settings {
    ($($(#[$doc:meta])* $variant:ident: $(#[$serde:meta])? $field:ident: $type:ty,)+) => {
        /// A bucket's settings.
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default, deny_unknown_fields)]
        pub struct BucketSetup {
            /// How many shards it has, for good.
            pub shards: Option<u16>,
            $($(#[$doc])* $(#[$serde])? pub $field: Option<$type>,)+
        }

        /// A setting that can change.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum BucketSetting {
            $($(#[$doc])* $variant,)+
        }

        impl BucketSetting {
            /// All of them. Each comes after those that it needs, and after those that limit it.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// Its key in a set-up.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => stringify!($field),)+
                }
            }

            /// Gives `to` this setting of `from`.
            pub fn copy(self, from: &BucketSetup, to: &mut BucketSetup) {
                match self {
                    $(Self::$variant => to.$field.clone_from(&from.$field),)+
                }
            }

            /// Whether two set-ups differ in it.
            pub fn differs(self, one: &BucketSetup, other: &BucketSetup) -> bool {
                match self {
                    $(Self::$variant => one.$field != other.$field,)+
                }
            }
        }
    };
}

bucket_settings! {
    /// Which kinds of public access it refuses.
    PublicAccessBlock: public_access_block: Document,
    /// Its default encryption.
    Encryption: encryption: Document,
    /// `enabled`, `suspended` or `off`.
    Versioning: versioning: String,
    /// Its object lock, with the default retention.
    ObjectLock: object_lock: Document,
    /// Its policy.
    Policy: policy: Document,
    /// Who owns its objects.
    Ownership: ownership: String,
    /// Its access control list.
    Acl: acl: Document,
    /// How much it may hold.
    Quota: quota: Quota,
    /// Its limits per second.
    RateLimit: rate_limit: RateLimit,
    /// `off`, `on` or `encrypted-too`. Left out unless it is set, because a site of release 0.6.0 refuses the key.
    Compression: #[serde(skip_serializing_if = "Option::is_none")] compression: String,
    /// Its tags.
    Tags: tags: BTreeMap<String, String>,
    /// Its CORS rules.
    Cors: cors: Document,
    /// Its website.
    Website: website: Document,
    /// Its change feed.
    Feed: feed: Feed,
    /// Which of its events go to which target.
    Notifications: notifications: Document,
    /// Its replication rules.
    Replication: replication: Document,
    /// Its lifecycle rules.
    Lifecycle: lifecycle: Document,
    /// How often its snapshots are taken, and how many stay.
    SnapshotSchedule: snapshot_schedule: SnapshotSchedule,
    /// The features that Ringfort lacks and a client has switched off: `acceleration`, `mfa_delete`.
    SwitchedOff: switched_off: BTreeSet<String>,
}

/// What an operator has asked of a bucket's change feed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Feed {
    /// Whether it is on even while nothing subscribes to it.
    pub enabled: bool,
    /// How long it keeps events, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention_s: Option<u64>,
}

/// The schedule of a bucket's snapshots. An empty one is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SnapshotSchedule {
    /// The time between two snapshots, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub every_s: Option<u64>,
    /// How many of the schedule's own snapshots stay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep: Option<u16>,
}

impl BucketSetup {
    /// The settings of a bucket that has these tags.
    pub fn of(bucket: &Bucket, tags: &Tags) -> Self {
        Settings::of(bucket, tags).describe()
    }
}
