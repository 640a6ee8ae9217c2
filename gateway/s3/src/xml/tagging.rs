//! Reads and writes the XML for tags (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutObjectTagging.html>).

use super::OTHER_BYTES_MAX;
use super::malformed::{missing, unexpected};
use super::read::{set_once, walk_body};
use super::write::Document;
use crate::error::S3Error;
use crate::tags::{TaggedResource, to_set};
use ringfort_types::labels::Tags;

const ROOT: &str = "Tagging";

/// Reads the body of a request that sets tags.
///
/// # Errors
/// `MissingRequestBodyError`, `MalformedXML`, and the errors of [`to_set`].
pub fn read_tagging(document: &[u8], tagged: TaggedResource) -> Result<Tags, S3Error> {
    read_tags(document, ROOT, "TagSet", tagged)
}

/// Reads the body of S3 Control's TagResource.
///
/// # Errors
/// The errors of [`read_tagging`].
pub fn read_resource_tags(document: &[u8]) -> Result<Tags, S3Error> {
    read_tags(
        document,
        "TagResourceRequest",
        "Tags",
        TaggedResource::Bucket,
    )
}

fn read_tags(
    document: &[u8],
    root: &'static str,
    element: &str,
    tagged: TaggedResource,
) -> Result<Tags, S3Error> {
    let mut list = TagList::default();
    let mut set = None;
    walk_body(document, OTHER_BYTES_MAX, root, |path, text| match path {
        [name] if *name == element => set_once(&mut set, ()),
        [name, inside @ ..] if *name == element => list.close(inside, text),
        _ => Err(unexpected()),
    })?;
    set.ok_or_else(|| missing(element))?;
    to_set(tagged, list.tags)
}

/// Collects tags while a document is parsed.
#[derive(Default)]
pub(super) struct TagList {
    pub(super) tags: Tags,
    key: Option<String>,
    value: Option<String>,
}

impl TagList {
    /// Handles the end of an element inside the list.
    pub(super) fn close(&mut self, path: &[&str], text: String) -> Result<(), S3Error> {
        match path {
            ["Tag", "Key"] => set_once(&mut self.key, text),
            ["Tag", "Value"] => set_once(&mut self.value, text),
            ["Tag"] => {
                let key = self.key.take().ok_or_else(|| missing("Key"))?;
                let value = self.value.take().ok_or_else(|| missing("Value"))?;
                self.tags.push((key, value));
                Ok(())
            }
            _ => Err(unexpected()),
        }
    }
}

/// Writes the response of GetObjectTagging or GetBucketTagging.
pub fn write_tagging(tags: &Tags) -> String {
    write_tags(ROOT, "TagSet", tags)
}

/// Writes the response of S3 Control's ListTagsForResource.
pub fn write_resource_tags(tags: &Tags) -> String {
    write_tags("ListTagsForResourceResult", "Tags", tags)
}

fn write_tags(root: &'static str, element: &str, tags: &Tags) -> String {
    let mut document = Document::new(root);
    document.open(element);
    for (key, value) in tags {
        document.open("Tag");
        document.text("Key", key);
        document.text("Value", value);
        document.close("Tag");
    }
    document.close(element);
    document.finish()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::error::ErrorCode;

    fn read(inner: &str) -> Result<Tags, ErrorCode> {
        let document = format!("<Tagging xmlns='u'>{inner}</Tagging>");
        read_tagging(document.as_bytes(), TaggedResource::Object).map_err(|error| error.code)
    }

    #[test]
    fn what_is_written_is_read() {
        let tags = vec![
            ("a b".to_owned(), String::new()),
            ("c".to_owned(), " d ".to_owned()),
        ];
        for tags in [tags, Vec::new()] {
            let written = write_tagging(&tags);
            assert_eq!(
                read_tagging(written.as_bytes(), TaggedResource::Bucket).unwrap(),
                tags
            );
        }
    }

    #[test]
    fn a_tag_has_a_key_and_a_value_and_nothing_else() {
        let tag = "<Tag><Value>v</Value><Key>k</Key></Tag>";
        let set = |inner: &str| read(&format!("<TagSet>{inner}</TagSet>"));
        assert_eq!(set(tag), Ok(vec![("k".to_owned(), "v".to_owned())]));
        for odd in [
            "<Tag><Key>k</Key></Tag>",
            "<Tag><Value>v</Value></Tag>",
            "<Tag><Key>k</Key><Key>k</Key><Value>v</Value></Tag>",
            "<Tag><Key>k</Key><Value>v</Value><Colour/></Tag>",
        ] {
            assert_eq!(set(odd), Err(ErrorCode::MalformedXML), "{odd}");
        }
        assert_eq!(read(""), Err(ErrorCode::MalformedXML));
        assert_eq!(read("<TagSet/><TagSet/>"), Err(ErrorCode::MalformedXML));
        assert_eq!(
            set("<Tag><Key></Key><Value>v</Value></Tag>"),
            Err(ErrorCode::InvalidTag)
        );
        let empty = read_tagging(b"", TaggedResource::Object).unwrap_err();
        assert_eq!(empty.code, ErrorCode::MissingRequestBodyError);
    }
}
