//! Checks that every version of every object can be read, a page at a time.

use crate::endpoints;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use utoipa::ToSchema;

endpoints! {
    /// Checks that a page of versions can be read.
    pub PostVerify: POST "/admin/v1/verify",
        body: VerifyRequest, response: VerifyPage, timeout: PAGE_TIMEOUT;
}

/// A page takes seconds, unless its reads have to run into their own timeouts.
const PAGE_TIMEOUT: Duration = Duration::from_secs(300);

/// Which page to check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct VerifyRequest {
    /// Only this bucket; `None`: all.
    pub bucket: Option<String>,
    /// Whether to read only the last byte of each chunk. That finds missing chunks, but not all damaged ones.
    pub is_quick: bool,
    /// The `next` of the previous page; `None` for the first.
    pub cursor: Option<String>,
}

/// One page of the check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VerifyPage {
    /// What it found.
    #[serde(flatten)]
    pub report: VerifyReport,
    /// Where to continue; `None` after the last page.
    pub next: Option<String>,
}

/// What one page or several have found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VerifyReport {
    /// How many versions were checked, without delete markers.
    pub versions: u64,
    /// How many bytes were read.
    pub bytes_read: u64,
    /// The versions that cannot be read.
    pub unreadable: Vec<UnreadableVersion>,
    /// The buckets that could not be listed to their end.
    pub unchecked: Vec<UncheckedBucket>,
    /// Of how many erasure-coded chunks a sample was decoded from parity.
    #[serde(default)]
    pub parity_samples: u64,
    /// The versions that can be read now, but that their parity would not restore.
    #[serde(default)]
    pub wrong_parity: Vec<UnreadableVersion>,
}

/// A version that exists, but cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UnreadableVersion {
    /// Its bucket.
    pub bucket: String,
    /// Its key.
    pub key: String,
    /// Its id as S3 shows it: `null` in a bucket without versioning.
    pub version_id: String,
    /// What the replicas answered.
    pub reason: String,
}

/// A bucket of which some versions were not checked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UncheckedBucket {
    /// Its name.
    pub bucket: String,
    /// Why it could not be listed.
    pub reason: String,
}

impl VerifyReport {
    /// Adds another page's findings.
    pub fn add(&mut self, page: Self) {
        self.versions += page.versions;
        self.bytes_read += page.bytes_read;
        self.unreadable.extend(page.unreadable);
        self.unchecked.extend(page.unchecked);
        self.parity_samples += page.parity_samples;
        self.wrong_parity.extend(page.wrong_parity);
    }

    /// Whether everything was listed and read, and no parity was wrong.
    pub fn is_clean(&self) -> bool {
        self.unreadable.is_empty() && self.unchecked.is_empty() && self.wrong_parity.is_empty()
    }
}
