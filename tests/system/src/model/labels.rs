//! What clients label objects and buckets with: storage classes and tags.

use super::expected::Expected;
use super::operation::{Operation, Version};
use super::store::Store;
use crate::clients::document::Element;

/// Keys with their values, sorted by key.
pub type Tags = Vec<(&'static str, &'static str)>;

/// The labels of an object.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Labels {
    /// The storage class that was asked for.
    pub class: Option<&'static str>,
    /// Its tags.
    pub tags: Tags,
}

impl Labels {
    /// The class that documents name.
    #[must_use]
    pub fn class(&self) -> &'static str {
        self.class.unwrap_or("STANDARD")
    }

    /// The headers of the request that gives them.
    #[must_use]
    pub fn headers(&self) -> Vec<(String, String)> {
        let class = self
            .class
            .map(|class| ("x-amz-storage-class", class.to_owned()));
        let tags = (!self.tags.is_empty()).then(|| ("x-amz-tagging", parameters(&self.tags)));
        let headers = class.into_iter().chain(tags);
        headers
            .map(|(name, value)| (name.to_owned(), value))
            .collect()
    }

    /// The answer of GET or HEAD, with what it says of them.
    #[must_use]
    pub fn told(&self, mut answer: Expected) -> Expected {
        if self.class() != "STANDARD" {
            answer = answer.with("x-amz-storage-class", self.class());
        }
        match self.tags.len() {
            0 => answer,
            count => answer.with("x-amz-tagging-count", count.to_string()),
        }
    }
}

/// Tags as URL query parameters.
fn parameters(tags: &Tags) -> String {
    let encoded = |text: &str| {
        percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
    };
    let pairs = tags.iter();
    let pairs = pairs.map(|(key, value)| format!("{}={}", encoded(key), encoded(value)));
    pairs.collect::<Vec<_>>().join("&")
}

/// The document that says these tags.
#[must_use]
pub fn tagging(tags: &Tags) -> Element {
    let mut set = Element::new("TagSet");
    for (key, value) in tags {
        let mut tag = Element::new("Tag");
        tag.leaf("Key", *key);
        tag.leaf("Value", *value);
        set.children.push(tag);
    }
    let mut root = Element::new("Tagging");
    root.children.push(set);
    root
}

impl Store {
    pub(super) fn answer_of_tags(&mut self, operation: &Operation) -> Result<Expected, Expected> {
        match operation {
            Operation::GetTags { at, version } => {
                let tags = &self.found(*at)?.labels.tags;
                Ok(Expected::document(tagging(tags)).with_version(*version))
            }
            Operation::SetTags { at, version, tags } => {
                self.found(*at)?;
                let objects = self.bucket(at.bucket)?;
                if let Some(object) = objects.get_mut(at.key()) {
                    object.labels.tags = tags.clone().unwrap_or_default();
                }
                let status = if tags.is_some() { 200 } else { 204 };
                Ok(Expected::empty(status).with_version(*version))
            }
            Operation::GetBucketTags { bucket } => match self.bucket_tags.get(bucket) {
                Some(tags) => Ok(Expected::document(tagging(tags))),
                None => Err(Expected::error(404, "NoSuchTagSet")),
            },
            Operation::SetBucketTags { bucket, tags } => {
                match tags.as_ref().filter(|tags| !tags.is_empty()) {
                    Some(tags) => self.bucket_tags.insert(*bucket, tags.clone()),
                    None => self.bucket_tags.remove(bucket),
                };
                Ok(Expected::empty(204))
            }
            other => unreachable!("{other:?} is answered elsewhere"),
        }
    }
}

/// What is wrong with the version that a request for an object's tags names.
#[must_use]
pub fn fault(version: Version) -> Option<(u16, &'static str)> {
    (version == Version::Unknown).then_some((404, "NoSuchVersion"))
}
