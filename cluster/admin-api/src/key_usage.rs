//! What still needs each encryption key, a page at a time.

use crate::endpoints;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Counts a page of versions and uploads by the key that they need.
    pub PostKeyUsage: POST "/admin/v1/key-usage",
        body: KeyUsageRequest, response: KeyUsagePage;
}

/// Which page to count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct KeyUsageRequest {
    /// Only this bucket; `None`: all.
    pub bucket: Option<String>,
    /// The `next` of the previous page; `None` for the first.
    pub cursor: Option<String>,
}

/// The counts of one page. Add up all pages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyUsagePage {
    /// One entry for each bucket and generation.
    pub usage: Vec<KeyUsage>,
    /// Where to continue; `None` after the last page.
    pub next: Option<String>,
}

/// What one bucket holds under one generation of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyUsage {
    /// The bucket.
    pub bucket: String,
    /// Whether they have server-side encryption.
    pub is_encrypted: bool,
    /// The key's name; `None` without encryption, and for SSE-C.
    pub key: Option<String>,
    /// The generation's number.
    pub generation: Option<u32>,
    /// The generation's fingerprint.
    pub fingerprint: Option<String>,
    /// Whether new objects get this generation; `None` if that is unknown.
    pub is_current: Option<bool>,
    /// Objects, counting each version.
    pub versions: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Open multipart uploads.
    pub uploads: u64,
}

impl KeyUsagePage {
    /// Adds counts. Those of one bucket must follow each other, as they do in pages.
    pub fn add(&mut self, more: KeyUsage) {
        let mut of_bucket = self
            .usage
            .iter_mut()
            .rev()
            .take_while(|it| it.bucket == more.bucket);
        match of_bucket.find(|it| {
            (it.is_encrypted, &it.key, &it.fingerprint)
                == (more.is_encrypted, &more.key, &more.fingerprint)
        }) {
            Some(known) => {
                known.versions += more.versions;
                known.bytes += more.bytes;
                known.uploads += more.uploads;
                known.is_current = more.is_current;
            }
            None => self.usage.push(more),
        }
    }
}
