//! A bucket's lifecycle rules: which objects they are for, and when these expire or change their class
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

/// All rules of a bucket, as set by PutBucketLifecycleConfiguration. Stored in the bucket's record, so adding a field requires a
/// new stored form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lifecycle {
    /// The rules, in the order of the document.
    pub rules: Vec<Rule>,
    /// Which objects are too small for transitions.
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

/// One rule.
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
    /// An upload is aborted this many days after its creation.
    pub abort_days: Option<u32>,
    /// The rule's moves to other storage classes. They are stored separately: see [`Lifecycle::encode_transitions`].
    #[serde(skip)]
    pub transitions: Vec<Transition>,
}

/// Which objects a rule applies to: those that meet all of these conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filter {
    /// Where the conditions appear in the document.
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

/// Where a rule's conditions appear in the document. Clients expect to read back what they set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FilterPlace {
    /// Directly inside `<Filter>`, which allows at most one condition.
    #[default]
    Filter,
    /// Inside `<Filter><And>`.
    And,
    /// A prefix in the rule itself, as in the first version of the API.
    Rule,
}

/// When the newest version expires. In a bucket with versions, a delete marker takes its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expiration {
    /// The version expires this many days after it was created.
    Days(u32),
    /// Every matching version is expired from this time on, in milliseconds since 1970.
    From(u64),
    /// Objects never expire. If `true`, a delete marker expires as soon as it is its key's only version.
    LoneMarker(bool),
}

/// A noncurrent version is removed once both conditions hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoncurrentExpiration {
    /// The version must have been replaced at least this many days ago.
    pub days: u32,
    /// The key must have at least this many newer noncurrent versions.
    pub newer: Option<u32>,
}

impl Lifecycle {
    /// Whether some rule expires the older versions of every key.
    #[must_use]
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

    /// Reuses ids from `before`, so that setting the same document twice changes nothing.
    ///
    /// `made` holds the ids that were just generated for rules without one. Such a rule gets its previous id back if `before` has
    /// an identical rule at the same position.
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
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::AllStorageClasses128K => "all_storage_classes_128K",
            Self::VariesByStorageClass => "varies_by_storage_class",
        }
    }

    /// The value with this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::AllStorageClasses128K, Self::VariesByStorageClass]
            .into_iter()
            .find(|value| value.name() == name)
    }
}
