//! A bucket's lifecycle rules: they select objects, and say when those objects expire or move to another storage class
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/intro-lifecycle-rules.html>).
//!
//! This module does no IO. The caller supplies the versions, the length of a day and the current time.

mod judge;
mod transition;

pub use judge::{LifecycleDay, NoncurrentPosition, RuleSubject, ScheduledExpiry};
pub use transition::{TRANSITION_CLASSES, Transition, TransitionTime, VersionAge};

use crate::error::S3Error;
use crate::xml::lifecycle::{read_lifecycle, write_lifecycle};
use ringfort_types::labels::Tags;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A bucket's lifecycle rules, as set by PutBucketLifecycleConfiguration. This type is serialised into the bucket's metadata, so
/// adding a field changes the disk format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lifecycle {
    /// The rules, in the order of the document.
    pub rules: Vec<Rule>,
    /// The default minimum size that an object needs for a rule to move it to another storage class.
    pub smallest: TransitionMinimumSize,
}

/// Values of `x-amz-transition-default-minimum-object-size`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransitionMinimumSize {
    /// 128 KiB for every storage class.
    #[default]
    AllStorageClasses128K,
    /// The minimum depends on the class: there is none for `GLACIER` and `DEEP_ARCHIVE`.
    VariesByStorageClass,
}

/// One lifecycle rule: a filter that selects objects, and the actions to take on them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// The rule's id, which is unique in the bucket.
    pub id: String,
    /// A disabled rule has no effect.
    pub is_enabled: bool,
    /// Selects the objects that the rule applies to.
    pub filter: Filter,
    /// When the newest version of a key expires.
    pub expiration: Option<Expiration>,
    /// When older versions are removed.
    pub older: Option<NoncurrentExpiration>,
    /// The number of days after its start at which an incomplete multipart upload is aborted.
    pub abort_days: Option<u32>,
    /// When the rule moves versions to other storage classes. This field is not serialised with the rest of the rule: see
    /// [`Lifecycle::encode_transitions`].
    #[serde(skip)]
    pub transitions: Vec<Transition>,
}

/// Which objects a rule applies to: those that meet all of these conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filter {
    /// Which XML element held these conditions, so that they can be written back in the same form.
    pub place: FilterPlace,
    /// The key's prefix.
    pub prefix: Option<String>,
    /// The tags that the object must have. It may have others too.
    pub tags: Tags,
    /// The object must be larger than this many bytes.
    pub size_above: Option<u64>,
    /// The object must be smaller than this many bytes.
    pub size_below: Option<u64>,
}

/// The XML element that holds a rule's filter conditions. It is remembered because clients expect to read a rule back in the form
/// in which they sent it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FilterPlace {
    /// Directly inside `<Filter>`, which allows at most one condition.
    #[default]
    Filter,
    /// Inside `<Filter><And>`.
    And,
    /// A `<Prefix>` directly inside `<Rule>`, without a `<Filter>`. This is S3's older syntax.
    Rule,
}

/// When a lifecycle rule expires the current version of a key. In a versioned bucket, expiring adds a delete marker as the new
/// current version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expiration {
    /// The version expires this many days after it was created.
    Days(u32),
    /// Every matching version is expired from this time on, in milliseconds since 1970.
    From(u64),
    /// S3's `ExpiredObjectDeleteMarker`, which does not expire objects. If it is `true`, a delete marker is removed once it is
    /// the only version of its key.
    LoneMarker(bool),
}

/// When a lifecycle rule removes a noncurrent version. The conditions in `days` and `newer` must both hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoncurrentExpiration {
    /// The minimum number of days since a newer version replaced this one.
    pub days: u32,
    /// If set, the number of noncurrent versions to keep for each key, whatever their age. The newest ones are kept.
    pub newer: Option<u32>,
}

impl Lifecycle {
    /// Whether some rule expires the older versions of every key.
    pub fn expires_older_versions(&self) -> bool {
        self.rules.iter().any(|rule| {
            let Filter {
                place: _,
                prefix,
                tags,
                size_above,
                size_below,
            } = &rule.filter;
            let is_for_all = prefix.as_deref().is_none_or(str::is_empty)
                && tags.is_empty()
                && size_above.is_none()
                && size_below.is_none();
            rule.is_enabled && is_for_all && rule.older.is_some()
        })
    }

    /// Adds a rule that expires the noncurrent versions of every key after `days`. It replaces the rule that an earlier call
    /// added.
    ///
    /// # Errors
    /// The error that a client would get for setting the resulting rules.
    pub fn expiring_older_versions(mut self, days: u32) -> Result<Self, S3Error> {
        const ID: &str = "ringfort-expire-older-versions";
        self.rules.retain(|rule| rule.id != ID);

        // S3 does not allow mixing rules that have a bare `Prefix` with rules that have a `Filter`, so follow the existing rules.
        let is_first_form = self
            .rules
            .iter()
            .any(|it| it.filter.place == FilterPlace::Rule);
        self.rules.push(Rule {
            id: ID.to_owned(),
            is_enabled: true,
            filter: Filter {
                place: if is_first_form {
                    FilterPlace::Rule
                } else {
                    FilterPlace::Filter
                },
                prefix: Some(String::new()),
                ..Filter::default()
            },
            expiration: Some(Expiration::LoneMarker(true)),
            older: Some(NoncurrentExpiration { days, newer: None }),
            abort_days: None,
            transitions: Vec::new(),
        });

        // Validate the result as if a client had sent it.
        read_lifecycle(
            write_lifecycle(&self).as_bytes(),
            self.smallest,
            String::new,
        )?;
        Ok(self)
    }

    /// Gives unchanged rules the ids that they had in `before`, the bucket's previous rules. A rule that is sent without an id
    /// gets a generated one, so sending the same document twice would otherwise change the ids.
    ///
    /// `made` holds the ids that were just generated. Each is replaced by the old id if `before` has an otherwise identical rule
    /// at the same position, and the client has not given that id to another rule.
    pub fn keep_ids(&mut self, before: &Self, made: &BTreeSet<String>) {
        let given = self.rules.iter().map(|rule| &rule.id);
        let given: BTreeSet<String> = given.filter(|id| !made.contains(*id)).cloned().collect();
        for (rule, before) in self.rules.iter_mut().zip(&before.rules) {
            let is_free = made.contains(&rule.id) && !given.contains(&before.id);
            let kept = Rule {
                id: before.id.clone(),
                ..rule.clone()
            };
            if is_free && kept == *before {
                *rule = kept;
            }
        }
    }
}

impl TransitionMinimumSize {
    /// The header that carries this setting in requests and responses.
    pub const HEADER: &str = "x-amz-transition-default-minimum-object-size";

    /// Returns the value as it appears in the header.
    pub const fn name(self) -> &'static str {
        match self {
            Self::AllStorageClasses128K => "all_storage_classes_128K",
            Self::VariesByStorageClass => "varies_by_storage_class",
        }
    }

    /// The value with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::AllStorageClasses128K, Self::VariesByStorageClass]
            .into_iter()
            .find(|value| value.name() == name)
    }
}
