//! Parses the body of DeleteObjects (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_DeleteObjects.html>).
//!
//! The whole document is read before anything is deleted. An unknown element is refused, because it could be a condition.
//! Ignoring a condition could delete an object that the client wants to keep.

use super::DELETE_BYTES_MAX;
use super::malformed::{malformed, missing, too_many, unexpected, wrong_value};
use super::read::{ElementEvent, require_body, set_once, walk};
use crate::digits::decimal;
use crate::error::{ErrorCode, S3Error};
use crate::names::{self, VersionId};
use crate::time;
use ringfort_types::id::ObjectKey;

/// The maximum number of keys in one request.
pub const KEYS_MAX: usize = 1_000;

/// The parsed body of DeleteObjects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteRequest {
    /// Whether the response should list only the entries that failed.
    pub is_quiet: bool,
    /// The 1 to 1,000 objects to delete, in the order sent.
    pub objects: Vec<DeleteEntry>,
}

/// One object to delete, and the conditions on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteEntry {
    /// The key exactly as it was sent, so that the response can repeat it. It is never empty.
    pub key: String,
    /// The version id as sent; an empty one counts as absent.
    pub version_id: Option<String>,
    /// Delete only if the object matches this ETag. The text is as it was sent: with or without quotes, or `*`.
    pub etag: Option<String>,
    /// Delete only if the object was last modified at this second.
    pub last_modified_ms: Option<u64>,
    /// Delete only if the object has this size.
    pub size_bytes: Option<u64>,
}

impl DeleteEntry {
    /// Validates the entry's key by the same rules as a key in a URL. An error fails only this entry, not the whole DeleteObjects
    /// request.
    pub fn object_key(&self) -> Result<ObjectKey, S3Error> {
        names::object_key(self.key.clone())
    }

    /// Parses the entry's version id. A malformed id gives `NoSuchVersion` here, whereas in a query it gives `InvalidArgument`.
    pub fn version(&self) -> Result<Option<VersionId>, S3Error> {
        let version = self.version_id.as_deref().map(VersionId::parse);
        version.transpose().map_err(|_| self.no_such_version())
    }

    /// Returns the `NoSuchVersion` error for this entry. It is also used for ids that Ringfort cannot have issued.
    pub fn no_such_version(&self) -> S3Error {
        S3Error::new(ErrorCode::NoSuchVersion)
            .with_extra("VersionId", self.version_id.clone().unwrap_or_default())
    }
}

#[derive(Default)]
struct EntryBuilder {
    key: Option<String>,
    version_id: Option<String>,
    etag: Option<String>,
    last_modified_ms: Option<u64>,
    size_bytes: Option<u64>,
}

/// Parses the body of DeleteObjects.
pub fn read_delete(body: &[u8]) -> Result<DeleteRequest, S3Error> {
    require_body(body)?;

    let mut quiet = None;
    let mut objects: Vec<DeleteEntry> = Vec::new();
    let mut draft = EntryBuilder::default();
    walk(body, DELETE_BYTES_MAX, "Delete", |step| match step {
        ElementEvent::Open(["Object"]) if objects.len() == KEYS_MAX => {
            Err(too_many("Object", KEYS_MAX))
        }
        ElementEvent::Open(_) => Ok(()),
        ElementEvent::Close(["Quiet"], text) => set_once(&mut quiet, boolean(&text)?),
        ElementEvent::Close(["Object", "Key"], text) => set_once(&mut draft.key, text),
        ElementEvent::Close(["Object", "VersionId"], text) => set_once(&mut draft.version_id, text),
        ElementEvent::Close(["Object", "ETag"], text) => set_once(&mut draft.etag, text),
        ElementEvent::Close(["Object", "LastModifiedTime"], text) => {
            let time_ms = time::parse_http_date(&text).or_else(|| time::parse_iso8601(text.trim()));
            let no_time = || wrong_value("LastModifiedTime", &text, "a time");
            set_once(&mut draft.last_modified_ms, time_ms.ok_or_else(no_time)?)
        }
        ElementEvent::Close(["Object", "Size"], text) => {
            set_once(&mut draft.size_bytes, number(&text)?)
        }
        ElementEvent::Close(["Object"], _) => {
            let draft = std::mem::take(&mut draft);
            objects.push(DeleteEntry {
                key: draft
                    .key
                    .filter(|key| !key.is_empty())
                    .ok_or_else(|| malformed("Key is missing or empty"))?,
                version_id: draft.version_id.filter(|id| !id.is_empty()),
                etag: draft.etag.filter(|etag| !etag.is_empty()),
                last_modified_ms: draft.last_modified_ms,
                size_bytes: draft.size_bytes,
            });
            Ok(())
        }
        ElementEvent::Close(..) => Err(unexpected()),
    })?;

    if objects.is_empty() {
        return Err(missing("Object"));
    }
    Ok(DeleteRequest {
        is_quiet: quiet.unwrap_or(false),
        objects,
    })
}

fn boolean(text: &str) -> Result<bool, S3Error> {
    match text.trim() {
        "true" | "True" | "TRUE" | "1" => Ok(true),
        "false" | "False" | "FALSE" | "0" => Ok(false),
        _ => Err(wrong_value("Quiet", text, "true or false")),
    }
}

fn number(text: &str) -> Result<u64, S3Error> {
    let text = text.trim();
    decimal(text).ok_or_else(|| wrong_value("Size", text, "a number of bytes"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn code(body: &str) -> ErrorCode {
        read_delete(body.as_bytes()).unwrap_err().code
    }

    #[test]
    fn a_request_is_read_with_every_condition() {
        let body = "<Delete xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Object><Key>a&amp;b &#x1;</Key></Object>\
            <Object><Key>../x</Key><VersionId>null</VersionId><ETag>\"e\"</ETag>\
            <LastModifiedTime>Sun, 06 Nov 1994 08:49:37 GMT</LastModifiedTime><Size>7</Size></Object>\
            <Quiet>true</Quiet></Delete>";
        let request = read_delete(body.as_bytes()).unwrap();
        assert!(request.is_quiet);
        assert_eq!(request.objects[0].key, "a&b \u{1}");
        assert_eq!(
            request.objects[1],
            DeleteEntry {
                key: "../x".into(),
                version_id: Some("null".into()),
                etag: Some("\"e\"".into()),
                last_modified_ms: Some(784_111_777_000),
                size_bytes: Some(7),
            }
        );
        assert_eq!(request.objects[1].version().unwrap(), Some(VersionId::Null));
    }

    #[test]
    fn an_empty_version_is_none_and_an_odd_one_does_not_exist() {
        let version = |id: &str| {
            let body = format!(
                "<Delete><Object><Key>k</Key><VersionId>{id}</VersionId><ETag/></Object></Delete>"
            );
            let entry = read_delete(body.as_bytes()).unwrap().objects.remove(0);
            assert_eq!(entry.etag, None);
            entry.version().map_err(|error| error.code)
        };
        assert_eq!(version(""), Ok(None));
        assert_eq!(version("null"), Ok(Some(VersionId::Null)));
        assert_eq!(version("a c"), Err(ErrorCode::NoSuchVersion));
    }

    #[test]
    fn row_79_a_key_in_a_body_is_opaque_text() {
        let entry = |key: &str| {
            let body = format!("<Delete><Object><Key>{key}</Key></Object></Delete>");
            read_delete(body.as_bytes())
                .unwrap()
                .objects
                .remove(0)
                .object_key()
                .map(|k| k.as_str().to_owned())
        };
        assert_eq!(entry("../other/x").unwrap(), "../other/x");
        assert_eq!(entry("a%2e%2e+b").unwrap(), "a%2e%2e+b");
        assert_eq!(entry(" a ").unwrap(), " a ");
        assert_eq!(
            entry(&"k".repeat(1025)).unwrap_err().code,
            ErrorCode::KeyTooLongError
        );
    }

    #[test]
    fn row_144_1001_keys_are_refused_whole() {
        let body = |count| {
            format!(
                "<Delete>{}</Delete>",
                "<Object><Key>k</Key></Object>".repeat(count)
            )
        };
        assert_eq!(
            read_delete(body(1000).as_bytes()).unwrap().objects.len(),
            1000
        );
        assert_eq!(code(&body(1001)), ErrorCode::MalformedXML);
    }

    #[test]
    fn row_145_a_body_of_5_mb_is_refused() {
        let body = format!(
            "<Delete><Object><Key>k</Key></Object>{}</Delete>",
            " ".repeat(5 << 20)
        );
        assert_eq!(code(&body), ErrorCode::MalformedXML);
    }

    #[test]
    fn the_longest_legal_keys_fit() {
        let object = format!("<Object><Key>{}</Key></Object>", "k".repeat(1024));
        assert!(
            read_delete(format!("<Delete>{}</Delete>", object.repeat(1000)).as_bytes()).is_ok()
        );
    }

    #[test]
    fn row_147_an_empty_body_is_refused() {
        assert_eq!(code(""), ErrorCode::MissingRequestBodyError);
    }

    #[test]
    fn row_143_what_is_odd_is_refused() {
        for body in [
            "<Delete/>",
            "<Delete><Quiet>true</Quiet></Delete>",
            "<Delete><Object/></Delete>",
            "<Delete><Object><Key/></Object></Delete>",
            "<Delete><Object><Key>a</Key><Key>b</Key></Object></Delete>",
            "<Delete><Object><Key>a</Key></Object><Quiet>true</Quiet><Quiet>false</Quiet></Delete>",
            "<Delete><Object><Key>a</Key></Object><Quiet>maybe</Quiet></Delete>",
            "<Delete><Object><Key>a</Key><Unless>x</Unless></Object></Delete>",
            "<Delete><Object><Key>a<b/></Key></Object></Delete>",
            "<Delete><Object><Key>a</Key><Size>-1</Size></Object></Delete>",
            "<Delete><Object><Key>a</Key><Size>99999999999999999999</Size></Object></Delete>",
            "<Delete><Object><Key>a</Key><LastModifiedTime>soon</LastModifiedTime></Object></Delete>",
            "<Delete><Key>a</Key></Delete>",
            "<Remove><Object><Key>a</Key></Object></Remove>",
            "<!DOCTYPE Delete><Delete><Object><Key>a</Key></Object></Delete>",
        ] {
            assert_eq!(code(body), ErrorCode::MalformedXML, "{body}");
        }
    }
}
