//! Searches a bucket's current objects, a page of keys at a time.

use crate::endpoints;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use utoipa::ToSchema;

endpoints! {
    /// Searches the next keys of a bucket by name, tag, size and date.
    pub PostSearch(name): POST "/admin/v1/buckets/{name}/search",
        body: SearchRequest, response: SearchPage, timeout: Duration::from_secs(120);
}

/// The most keys that one page examines.
pub const PAGE_KEYS_MAX: usize = 1_000;
const PATTERN_BYTES_MAX: usize = 1_024;
/// No object has more.
const TAGS_MAX: usize = 10;

/// What to look for. An object must meet every condition. In a pattern, `*` stands for any text and `?` for one character.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct SearchRequest {
    /// Only keys that begin with this are examined.
    pub prefix: String,
    /// A pattern for the part of the key after its last slash.
    pub name: Option<String>,
    /// A pattern for the whole key.
    pub path: Option<String>,
    /// Tags that the object has.
    pub tags: Vec<WantedTag>,
    /// Its size is above this.
    pub larger_than_bytes: Option<u64>,
    /// Its size is below this.
    pub smaller_than_bytes: Option<u64>,
    /// It was written at or after this time, in milliseconds since 1970.
    pub modified_since_ms: Option<u64>,
    /// It was written before this time.
    pub modified_before_ms: Option<u64>,
    /// How many keys the page examines: 1 to 1,000, which is the default.
    pub keys_max: Option<usize>,
    /// The `next` of the previous page; `None` for the first.
    pub after: Option<String>,
}

/// A condition on a tag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct WantedTag {
    /// Its key.
    pub key: String,
    /// A pattern for its value.
    pub value: String,
}

impl SearchRequest {
    /// Checks the limits that bound the work of a page.
    ///
    /// # Errors
    /// A sentence that names the limit.
    pub fn check(&self) -> Result<(), String> {
        let of_tags = self.tags.iter().flat_map(|tag| [&tag.key, &tag.value]);
        let mut texts = of_tags.chain(&self.name).chain(&self.path);
        if self.tags.len() > TAGS_MAX {
            Err(format!("a search takes at most {TAGS_MAX} tags"))
        } else if self.prefix.len() > PATTERN_BYTES_MAX
            || texts.any(|text| text.len() > PATTERN_BYTES_MAX)
        {
            Err(format!(
                "a prefix, a pattern or a tag can have at most {PATTERN_BYTES_MAX} bytes"
            ))
        } else if self.prefix.contains('\0') {
            Err("no key contains a NUL character: choose another prefix".to_owned())
        } else if self.name.as_ref().is_some_and(|name| name.contains('/')) {
            Err("a name contains no slash: to match the whole key, search by path".to_owned())
        } else if !(1..=PAGE_KEYS_MAX).contains(&self.keys_max.unwrap_or(1)) {
            Err(format!("a page examines 1 to {PAGE_KEYS_MAX} keys"))
        } else {
            Ok(())
        }
    }
}

/// What some consecutive keys have yielded. A page without objects need not be the last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SearchPage {
    /// The matches, in the order of their keys.
    pub objects: Vec<FoundObject>,
    /// How many objects the page has examined.
    pub examined: usize,
    /// How many of them meet the other conditions, but have tags that the caller may not read. They are left out.
    pub withheld: usize,
    /// Where to continue; `None` after the last page.
    pub next: Option<String>,
}

/// A match.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FoundObject {
    /// Its key.
    pub key: String,
    /// Its size.
    pub bytes: u64,
    /// When it was written, in milliseconds since 1970.
    pub modified_ms: u64,
    /// Its ETag, without quotes.
    pub etag: String,
    /// All its tags, in a search by tag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tags: Option<Vec<(String, String)>>,
}
