//! Records which unsupported features a client has explicitly disabled.
//!
//! Disabling such a feature has no effect, but tools such as Terraform expect to read back what they wrote. So the choice is
//! stored in optional entries (extensions) of the bucket's metadata. Older versions of Ringfort can ignore those entries, so they
//! may be written without upgrading the cluster's storage format.

#[cfg(test)]
use ringfort_types::extensions::Extension;
use ringfort_types::extensions::Extensions;
use ringfort_types::form::ExtensionTag;
use serde::{Deserialize, Serialize};
#[cfg(test)]
use std::collections::BTreeMap;

/// Identifies a flag in a bucket's stored metadata. The flag is an empty entry, present if transfer acceleration was set to
/// `Suspended`.
pub const ACCELERATION: ExtensionTag = ExtensionTag::optional(100);
/// Identifies a flag in a bucket's stored metadata. The flag is an empty entry, present if MFA delete was set to `Disabled`.
pub const MFA_DELETE: ExtensionTag = ExtensionTag::optional(101);
/// Identifies the entry in a bucket's stored metadata that maps the ids of replication rules to their [`DisabledOptions`].
pub const REPLICATION_OPTIONS: ExtensionTag = ExtensionTag::optional(102);

/// The unsupported features that a client has explicitly disabled for a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SwitchedOff {
    /// Whether transfer acceleration was set to `Suspended`.
    pub acceleration: bool,
    /// Whether MFA delete was set to `Disabled`.
    pub mfa_delete: bool,
}

impl SwitchedOff {
    pub(crate) fn decode(extensions: &Extensions) -> Self {
        Self {
            acceleration: extensions.bytes(ACCELERATION).is_some(),
            mfa_delete: extensions.bytes(MFA_DELETE).is_some(),
        }
    }
}

/// The unsupported options that a replication rule sets to `Disabled`. This struct is stored, so changing its fields changes the
/// disk format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DisabledOptions {
    /// `Some` if the rule disables `Metrics`. The inner value is that option's `Minutes`, if given.
    pub metrics: Option<Option<u32>>,
    /// `Some` if the rule disables `ReplicationTime`. The inner value is that option's `Minutes`, if given.
    pub time: Option<Option<u32>>,
    /// Whether the rule disables `UseSourceMultiRegionKey`.
    pub multi_region_key: bool,
}

#[cfg(test)]
ringfort_pins::pin!(
    "bucket-switched-off",
    extensions: [
        Extension::<()>::new(ACCELERATION),
        Extension::<()>::new(MFA_DELETE),
        Extension::<BTreeMap<String, DisabledOptions>>::new(REPLICATION_OPTIONS),
    ],
);
