//! Interprets the fields of a form upload. They are converted to the equivalent headers, so that the upload works like a
//! PutObject.

use super::{malformed, missing};
use crate::error::{ErrorCode, S3Error};
use crate::headers::{METADATA_PREFIX, STORED};
use crate::names::object_key;
use crate::percent;
use crate::query_headers::CONDITIONS;
use crate::tags::{TAGGING, TaggedResource};
use crate::unsupported::asks_for_protection;
use crate::xml::escape;
use crate::xml::tagging::read_tagging;
use crate::xml::write::DECLARATION;
use http::header::{HeaderName, HeaderValue};
use http::{HeaderMap, Uri};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use ringfort_types::id::ObjectKey;

/// The placeholder in field values that is replaced by the uploaded file's name.
const FILE_NAME: &str = "${filename}";
/// The maximum number of bytes by which a form's fields may grow in total when `${filename}` is replaced with the file's name.
const WRITTEN_BYTES_MAX: usize = 64 * 1024;
/// The form fields that authenticate the upload. They are not converted to headers.
const OF_SIGNATURE: [&str; 6] = [
    "policy",
    "signature",
    "x-amz-algorithm",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-signature",
];
/// The fields that can hold the URL to redirect to after an upload. The first one present is used.
const REDIRECTS: [&str; 2] = ["success_action_redirect", "redirect"];
/// The HTTP headers that are kept from the request of a form upload. The signed policy covers only the form's fields, so headers
/// must not decide what is stored. These are safe, because they only restrict the upload or identify the requester.
const KEPT: [&str; 10] = [
    "host",
    "if-match",
    "if-modified-since",
    "if-none-match",
    "if-unmodified-since",
    "origin",
    "referer",
    "user-agent",
    "x-amz-expected-bucket-owner",
    "x-forwarded-proto",
];

/// The fields of an HTML form upload that come before the file. Their names are unique and in lower case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PostForm {
    fields: Vec<(String, String)>,
}

/// The response to a successful form upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SuccessAction {
    /// A redirect to this URL.
    Redirect(String),
    /// An empty response with this status: 200 or 204.
    Empty(u16),
    /// Status 201 with an XML document that describes the new object.
    Document,
}

impl PostForm {
    pub(super) fn new(sent: Vec<(String, String)>, file_name: &str) -> Result<Self, S3Error> {
        // Keep only the last component of the file name, because some browsers send the file's whole path.
        let file_name = file_name.rsplit(['/', '\\']).next().unwrap_or_default();
        let encoded_name = encoded_key(file_name);

        let mut fields: Vec<(String, String)> = Vec::with_capacity(sent.len());
        let mut bytes = 0;
        for (name, value) in sent {
            let name = name.to_ascii_lowercase();
            let file_name = if REDIRECTS.contains(&name.as_str()) {
                encoded_name.as_str()
            } else {
                file_name
            };
            let is_signed = OF_SIGNATURE.contains(&name.as_str());
            let count = value.matches(FILE_NAME).count();
            bytes += count * file_name.len();
            if bytes > WRITTEN_BYTES_MAX {
                return Err(ErrorCode::MaxPostPreDataLengthExceededError.into());
            }
            let value = match count > 0 && !is_signed {
                true => value.replace(FILE_NAME, file_name),
                false => value,
            };

            match fields.iter_mut().find(|(known, _)| *known == name) {
                None => fields.push((name, value)),
                Some((_, joined)) if may_repeat(&name) => joined.extend([",", &value]),
                Some(_) => {
                    return Err(S3Error::invalid_argument(
                        "A field of the form was given more than once",
                        name,
                        value,
                    ));
                }
            }
        }
        Ok(Self { fields })
    }

    /// The value of a field, by its name in lower case.
    pub fn get(&self, name: &str) -> Option<&str> {
        let found = self.fields.iter().find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str())
    }

    /// All fields, in the order sent.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        let fields = self.fields.iter();
        fields.map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Returns the key under which the file is stored.
    ///
    /// # Errors
    /// `InvalidArgument` if the `key` field is missing or empty, and the errors of [`object_key`].
    pub fn key(&self) -> Result<ObjectKey, S3Error> {
        let key = self.get("key").filter(|key| !key.is_empty());
        object_key(key.ok_or_else(|| missing("key"))?.to_owned())
    }

    /// Converts the form's fields to the headers of an equivalent PutObject. `request` holds the HTTP headers that the form was
    /// sent with.
    ///
    /// # Errors
    /// `InvalidArgument` for a field that is not a valid header, is not allowed in a form, or contradicts another value. Invalid
    /// tags get their usual errors.
    pub fn headers(&self, request: &HeaderMap) -> Result<HeaderMap, S3Error> {
        let mut headers = HeaderMap::new();
        for name in KEPT {
            for value in request.get_all(name) {
                headers.append(name, value.clone());
            }
        }

        for (name, value) in self.iter() {
            let refused = |why: &'static str| S3Error::invalid_argument(why, name, value);
            let header = match name {
                _ if OF_SIGNATURE.contains(&name) => continue,
                "x-amz-acl" | "x-amz-tagging"
                    if self
                        .get(&name["x-amz-".len()..])
                        .is_some_and(|twin| twin != value) =>
                {
                    return Err(refused(
                        "Another field of the form sets this to a different value",
                    ));
                }
                "acl" => "x-amz-acl",
                "tagging" => {
                    let tags = HeaderValue::from_bytes(tagging(value)?.as_bytes())
                        .map_err(|_| malformed())?;
                    headers.insert(TAGGING, tags);
                    continue;
                }
                "x-amz-content-sha256" | "x-amz-copy-source" | "x-amz-decoded-content-length" => {
                    return Err(refused("This field is not allowed in a form"));
                }
                _ if is_restriction(name) => {
                    if request
                        .get(name)
                        .is_some_and(|sent| sent.as_bytes() != value.as_bytes())
                        && !value.is_empty()
                    {
                        return Err(refused("The header and the field of the same name differ."));
                    }
                    name
                }
                "content-md5" => name,
                _ if STORED.contains(&name) || name.starts_with("x-amz-") => name,
                _ => continue,
            };

            let cannot = || refused("This field cannot be used as a header");
            let field = HeaderName::from_bytes(header.as_bytes()).map_err(|_| cannot())?;
            let value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| cannot())?;
            if !value.is_empty() || header.starts_with(METADATA_PREFIX) {
                headers.insert(field, value);
            }
        }

        refuse_lost_protection(request, &headers)?;
        Ok(headers)
    }

    /// Returns the response that the form asks for after a successful upload. An invalid redirect URL is ignored, as on S3.
    pub fn success(&self, bucket: &str, key: &str, etag: &str) -> SuccessAction {
        let address = REDIRECTS.iter().find_map(|name| self.get(name));
        if let Some(address) = address.and_then(|address| redirect(address, bucket, key, etag)) {
            return SuccessAction::Redirect(address);
        }
        match self.get("success_action_status").map(str::trim) {
            Some("200") => SuccessAction::Empty(200),
            Some("201") => SuccessAction::Document,
            _ => SuccessAction::Empty(204),
        }
    }
}

/// Returns whether a field is a precondition, which can prevent an upload but cannot change it.
fn is_restriction(name: &str) -> bool {
    CONDITIONS.contains(&name) || name == "x-amz-expected-bucket-owner"
}

/// Refuses a form upload that asks for protection, such as encryption or a lock, in an HTTP header but not in a form field with
/// the same value.
///
/// Form uploads ignore such headers, because the signed policy does not cover them. Without this check, the object would silently
/// be stored unprotected.
fn refuse_lost_protection(request: &HeaderMap, effective: &HeaderMap) -> Result<(), S3Error> {
    for (name, value) in request {
        let feature = name.as_str().strip_prefix("x-amz-");
        // Ignoring an ACL header is safe, because the object then stays private.
        let is_access = feature.is_some_and(|it| it == "acl" || it.starts_with("grant-"));
        let is_lost = !value.is_empty() && !effective.get_all(name).iter().any(|it| it == value);
        if feature.is_some_and(asks_for_protection) && !is_access && is_lost {
            let message = format!("In a form upload, {name} must be a field of the form.");
            return Err(S3Error::with_message(ErrorCode::InvalidArgument, message)
                .with_extra("ArgumentName", name.as_str()));
        }
    }
    Ok(())
}

/// Returns whether a form may have several fields called `name`. Their values are then joined with commas, as on S3. Fields that
/// control the upload, such as `acl`, may appear only once.
fn may_repeat(name: &str) -> bool {
    const SINGLE: [&str; 7] = [
        "acl",
        "awsaccesskeyid",
        "bucket",
        "content-md5",
        "key",
        "success_action_status",
        "tagging",
    ];
    if name.starts_with("x-amz-") {
        return name.starts_with(METADATA_PREFIX);
    }
    !SINGLE.contains(&name)
        && !CONDITIONS.contains(&name)
        && !OF_SIGNATURE.contains(&name)
        && !REDIRECTS.contains(&name)
}

/// Converts a tagging document to the value of the tagging header.
fn tagging(document: &str) -> Result<String, S3Error> {
    let tags = read_tagging(document.as_bytes(), TaggedResource::Object)?;
    let encoded = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
    let pairs = tags
        .iter()
        .map(|(key, value)| format!("{}={}", encoded(key), encoded(value)));
    Ok(pairs.collect::<Vec<_>>().join("&"))
}

/// The redirect URL, with the stored object's bucket, key and ETag added to its query.
fn redirect(address: &str, bucket: &str, key: &str, etag: &str) -> Option<String> {
    let (address, fragment) = address.split_at(address.find('#').unwrap_or(address.len()));
    let uri: Uri = address.parse().ok()?;
    if !matches!(uri.scheme_str(), Some("http" | "https")) || uri.host().is_none_or(str::is_empty) {
        return None;
    }
    let sign = if uri.query().is_some() { '&' } else { '?' };
    let key = encoded_key(key);
    Some(format!(
        "{address}{sign}bucket={bucket}&key={key}&etag=%22{etag}%22{fragment}"
    ))
}

/// A key, percent-encoded for a URL.
pub fn encoded_key(key: &str) -> String {
    let mut out = String::with_capacity(key.len());
    percent::encode(&mut out, key.as_bytes(), true);
    out
}

/// Writes the `PostResponse` document, which describes the uploaded object. As on S3, it has no namespace.
pub fn write_posted(location: &str, bucket: &str, key: &str, etag: &str) -> String {
    let etag = format!("\"{etag}\"");
    let mut xml = format!("{DECLARATION}<PostResponse>");
    for (name, text) in [
        ("Location", location),
        ("Bucket", bucket),
        ("Key", key),
        ("ETag", &etag),
    ] {
        xml.extend(["<", name, ">"]);
        escape::push_text(&mut xml, text);
        xml.extend(["</", name, ">"]);
    }
    xml.push_str("</PostResponse>");
    xml
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
pub(super) mod tests {
    use super::*;

    pub(in crate::form) fn form(fields: &[(&str, &str)]) -> PostForm {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        PostForm::new(fields.iter().map(owned).collect(), "f.txt").unwrap()
    }

    #[test]
    fn a_field_is_the_header_of_its_meaning() {
        let tags =
            "<Tagging><TagSet><Tag><Key>a b</Key><Value>c+d</Value></Tag></TagSet></Tagging>";
        let form = form(&[
            ("Key", "k"),
            ("ACL", "private"),
            ("Content-Type", "text/plain"),
            ("x-amz-meta-name", "${filename}"),
            ("x-amz-storage-class", ""),
            ("tagging", tags),
            ("x-amz-signature", "s"),
            ("submit", "go"),
        ]);

        let mut request = HeaderMap::new();
        request.insert("host", "h".parse().unwrap());
        request.insert("content-type", "multipart/form-data".parse().unwrap());
        request.insert("x-amz-meta-unsigned", "x".parse().unwrap());

        let headers = form.headers(&request).unwrap();
        let mut shown: Vec<String> = headers
            .iter()
            .map(|(name, value)| format!("{name}={}", value.to_str().unwrap()))
            .collect();
        shown.sort();
        let owed = [
            "content-type=text/plain",
            "host=h",
            "x-amz-acl=private",
            "x-amz-meta-name=f.txt",
            "x-amz-tagging=a%20b=c%2Bd",
        ];
        assert_eq!(shown, owed);
    }

    #[test]
    fn protection_is_never_dropped_from_a_form() {
        const SSE: &str = "x-amz-server-side-encryption";
        let sent = |name: &'static str, value: &str| {
            HeaderMap::from_iter([(HeaderName::from_static(name), value.parse().unwrap())])
        };
        let encrypted = sent(SSE, "AES256");
        assert!(
            form(&[])
                .headers(&encrypted)
                .unwrap_err()
                .message
                .contains(SSE)
        );
        assert_eq!(
            form(&[(SSE, "AES256")]).headers(&encrypted).unwrap(),
            encrypted
        );
        let conditional = form(&[("If-Match", "a")]);
        assert_eq!(
            conditional.headers(&HeaderMap::new()).unwrap(),
            sent("if-match", "a")
        );
        assert!(conditional.headers(&sent("if-match", "b")).is_err());
    }

    #[test]
    fn row_163_a_field_never_makes_a_header_line() {
        for (name, value) in [
            ("content-type", "a\r\nset-cookie: b"),
            ("x-amz-meta-a", "a\nb"),
            ("x-amz-meta-a b", "c"),
            ("x-amz-copy-source", "b/k"),
        ] {
            let refused = form(&[(name, value)]).headers(&HeaderMap::new());
            assert_eq!(refused.unwrap_err().code, ErrorCode::InvalidArgument);
        }
        let key = |key: &str| form(&[("key", key)]).key().map_err(|error| error.code);
        assert_eq!(key("../${filename}").unwrap().as_str(), "../f.txt");
        assert_eq!(key("a\0b"), Err(ErrorCode::InvalidURI));
        assert_eq!(key(""), Err(ErrorCode::InvalidArgument));
    }

    #[test]
    fn a_browser_is_sent_on_only_to_an_address() {
        let told = |fields: &[(&str, &str)]| form(fields).success("bkt", "a b", "e");
        let to = |address: &str| told(&[("success_action_redirect", address)]);

        for (address, owed) in [
            (
                "https://a.test/x",
                "https://a.test/x?bucket=bkt&key=a%20b&etag=%22e%22",
            ),
            (
                "http://a.test?y=1#z",
                "http://a.test?y=1&bucket=bkt&key=a%20b&etag=%22e%22#z",
            ),
        ] {
            assert_eq!(to(address), SuccessAction::Redirect(owed.to_owned()));
        }
        for none in [
            "",
            "/x",
            "javascript:alert(1)",
            "https://a.test/\r\nx: y",
            "ftp://a.test",
        ] {
            assert_eq!(to(none), SuccessAction::Empty(204), "{none}");
        }

        assert_eq!(
            told(&[("success_action_status", "200")]),
            SuccessAction::Empty(200)
        );
        assert_eq!(
            told(&[("success_action_status", "201")]),
            SuccessAction::Document
        );
        assert_eq!(
            told(&[("success_action_status", "404")]),
            SuccessAction::Empty(204)
        );
    }

    #[test]
    fn a_file_name_stays_text_in_a_redirect() {
        let fields = vec![(
            "redirect".to_owned(),
            "http://a.test/?f=${filename}".to_owned(),
        )];
        let form = PostForm::new(fields, "my photo&#.jpg").unwrap();
        let location = "http://a.test/?f=my%20photo%26%23.jpg&bucket=b&key=k&etag=%22e%22";
        assert_eq!(
            form.success("b", "k", "e"),
            SuccessAction::Redirect(location.to_owned())
        );
    }

    #[test]
    fn the_name_of_a_file_cannot_make_a_form_large() {
        let fields = vec![("a".to_owned(), FILE_NAME.repeat(900))];
        let refused = PostForm::new(fields, &"x".repeat(9_000)).unwrap_err();
        assert_eq!(refused.code, ErrorCode::MaxPostPreDataLengthExceededError);
    }
}
