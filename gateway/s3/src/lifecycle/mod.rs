//! A bucket's lifecycle rules: which objects they are for, and when these expire or change their class
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/intro-lifecycle-rules.html>).
//!
//! Pure: the caller says what it has found, how long a day lasts, and what time it is.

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
    /// In the order of the document.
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
    /// Each storage class has its own.
    VariesByStorageClass,
}

/// One rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// Unique in its bucket.
    pub id: String,
    /// A disabled rule has no effect.
    pub is_enabled: bool,
    /// Which objects it is for.
    pub filter: Filter,
    /// When the newest version of a key expires.
    pub expiration: Option<Expiration>,
    /// When older versions are removed.
    pub older: Option<NoncurrentExpiration>,
    /// An upload is aborted this many days after its creation.
    pub abort_days: Option<u32>,
    /// Stored apart: see [`Lifecycle::encode_transitions`].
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
    /// Tags that the object has, among others.
    pub tags: Tags,
    /// The object is larger than this, in bytes.
    pub size_above: Option<u64>,
    /// The object is smaller than this, in bytes.
    pub size_below: Option<u64>,
}

/// Where a rule's conditions appear in the document. Clients expect to read back what they set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FilterPlace {
    /// In `Filter`: one condition or none.
    #[default]
    Filter,
    /// In `Filter` and `And`.
    And,
    /// A prefix in the rule itself, as in the first version of the API.
    Rule,
}

/// When the newest version expires. In a bucket with versions, a delete marker takes its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expiration {
    /// This many days after it was created.
    Days(u32),
    /// From this time on, in milliseconds since 1970.
    From(u64),
    /// Objects never expire. If `true`, a delete marker expires as soon as it is its key's only version.
    LoneMarker(bool),
}

/// A noncurrent version is removed once both conditions hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoncurrentExpiration {
    /// It was replaced at least this many days ago.
    pub days: u32,
    /// At least this many noncurrent versions of the key are newer.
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

    /// These rules, and one that expires the older versions of every key after `days`. It replaces the one from an earlier call.
    ///
    /// # Errors
    /// As if a client had sent the result.
    pub fn expiring_older_versions(mut self, days: u32) -> Result<Self, S3Error> {
        const ID: &str = "ringfort-expire-older-versions";
        self.rules.retain(|rule| rule.id != ID);
        // S3 does not mix the two forms of filters.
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
        read_lifecycle(
            write_lifecycle(&self).as_bytes(),
            self.smallest,
            String::new,
        )?;
        Ok(self)
    }

    /// A rule that was given a generated id (one in `made`) keeps its id from `before`, if the same rule is at the same position
    /// there. So setting the same document again changes nothing.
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
    /// The header that carries it, in requests and responses.
    pub const HEADER: &str = "x-amz-transition-default-minimum-object-size";

    /// As S3 writes it.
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
