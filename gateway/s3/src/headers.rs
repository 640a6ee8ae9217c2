//! The headers that S3 keeps with an object: what is stored, what a request may override, and how they are returned.
//!
//! To store a header's value as a string, each byte becomes the character with the same number (U+0000 to U+00FF). So the
//! standard headers come back exactly as they were sent. User metadata is decoded when it arrives, and encoded in a response if it
//! is not ASCII (RFC 2047). Neither a stored value nor an override can inject a line break into a response.

use super::encoded_words;
use super::error::{ErrorCode, S3Error};
use super::query::Query;
use http::header::{HeaderName, HeaderValue, IntoHeaderName};
use http::{HeaderMap, header};

/// The `Content-Type` of an object that was uploaded without one.
pub const DEFAULT_CONTENT_TYPE: &str = "binary/octet-stream";
/// The maximum size of an object's user metadata: the sum of all names, without `x-amz-meta-`, and all values
/// (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/UsingMetadata.html>).
pub const METADATA_BYTES_MAX: usize = 2 * 1024;
/// S3's limit on the total size of a request's headers.
pub const SECTION_BYTES_MAX: usize = 8 * 1024;
/// The prefix of user metadata.
pub const METADATA_PREFIX: &str = "x-amz-meta-";

/// The standard headers that are stored, by lower-case name.
pub const STORED: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];

/// The header that makes a bucket's website redirect the visitors of an object
/// (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/how-to-page-redirect.html>).
pub const REDIRECT: &str = "x-amz-website-redirect-location";

/// The response header with a bucket's region.
pub const BUCKET_REGION: &str = "x-amz-bucket-region";

/// The headers of a request that are stored with the object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectHeaders {
    /// The standard headers, as lower-case name and value. They are in the order of [`STORED`], followed by [`REDIRECT`] if it is
    /// set. `content-type` is always present.
    pub headers: Vec<(String, String)>,
    /// User metadata: lower-case name without its prefix, and value; sorted, each name once.
    pub metadata: Vec<(String, String)>,
}

impl ObjectHeaders {
    /// Collects the headers to store from a PutObject, a CreateMultipartUpload, or a CopyObject that replaces the metadata.
    pub fn from_request(headers: &HeaderMap) -> Result<Self, S3Error> {
        let standard = standard_headers(headers).into_iter();
        Ok(Self {
            headers: standard.chain(redirect(headers)).collect(),
            metadata: user_metadata(headers)?,
        })
    }

    /// Converts the stored headers of CopyObject's source into the headers for the new object. The source's website redirect is
    /// dropped, but `request` may set a new one.
    #[must_use]
    pub fn copied(mut self, request: &HeaderMap) -> Self {
        self.headers.retain(|(name, _)| name != REDIRECT);
        self.headers.extend(redirect(request));
        self
    }
}

fn redirect(headers: &HeaderMap) -> Option<(String, String)> {
    redirect_location(headers).map(|location| (REDIRECT.to_owned(), location))
}

/// Returns the request's website redirect, trimmed. A value that came from a query or a form may end in spaces, which a response
/// header cannot carry.
pub(super) fn redirect_location(headers: &HeaderMap) -> Option<String> {
    Some(text_of(headers.get(REDIRECT)?.as_bytes().trim_ascii()))
}

fn standard_headers(headers: &HeaderMap) -> Vec<(String, String)> {
    let mut stored = Vec::new();
    for name in STORED {
        let mut value = joined(headers, name);
        if name == "content-encoding" {
            value = value.and_then(|value| without_aws_chunked(&value));
        }
        if name == "content-type" {
            value = value
                .filter(|value| !value.is_empty())
                .or_else(|| Some(DEFAULT_CONTENT_TYPE.to_owned()));
        }
        if let Some(value) = value.filter(|value| !value.is_empty()) {
            stored.push((name.to_owned(), value));
        }
    }
    stored
}

/// Removes `aws-chunked` from a `Content-Encoding`, because it describes how the request was sent and not the object
/// (<https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-streaming.html>). Returns `None` if that was the only coding.
fn without_aws_chunked(value: &str) -> Option<String> {
    if !value
        .split(',')
        .any(|coding| coding.trim().eq_ignore_ascii_case("aws-chunked"))
    {
        return Some(value.to_owned());
    }
    let kept: Vec<&str> = value
        .split(',')
        .map(str::trim)
        .filter(|coding| !coding.is_empty() && !coding.eq_ignore_ascii_case("aws-chunked"))
        .collect();
    (!kept.is_empty()).then(|| kept.join(","))
}

fn user_metadata(headers: &HeaderMap) -> Result<Vec<(String, String)>, S3Error> {
    let mut metadata = Vec::new();
    let mut size_bytes = 0;
    for name in headers.keys() {
        let Some(short) = name.as_str().strip_prefix(METADATA_PREFIX) else {
            continue;
        };
        if short.is_empty() {
            return Err(S3Error::invalid_argument(
                "A metadata header must have a name",
                name.as_str(),
                "",
            ));
        }
        let value = decoded(joined(headers, name.as_str()).unwrap_or_default());
        // Count characters, not UTF-8 bytes: each byte of the header was stored as one character.
        size_bytes += short.len() + value.chars().count();
        metadata.push((short.to_owned(), value));
    }

    if size_bytes > METADATA_BYTES_MAX {
        return Err(S3Error::new(ErrorCode::MetadataTooLarge)
            .with_extra("Size", size_bytes.to_string())
            .with_extra("MaxSizeAllowed", METADATA_BYTES_MAX.to_string()));
    }
    metadata.sort();
    Ok(metadata)
}

/// Returns the form in which a metadata value is stored: without encoded words. They stay if a response could not show their text
/// as it is, or if that text would be decoded a second time when a client sends it back.
fn decoded(value: String) -> String {
    if !value.is_ascii() || !value.contains("=?") {
        return value;
    }
    let text = encoded_words::decode(&value);
    let needs_words = text.contains(|c: char| c.is_ascii_control())
        || text.is_ascii() && (text.trim() != text || encoded_words::decode(&text) != text);
    if needs_words {
        value
    } else {
        text_of(text.as_bytes())
    }
}

/// Returns the text that a stored metadata value stands for. Bytes that are not UTF-8 are read as Latin-1. Imports and earlier
/// releases store encoded words as they get them, so two stored values can have the same text.
pub fn metadata_text(stored: &str) -> String {
    if stored.is_ascii() {
        return encoded_words::decode(stored);
    }
    let value = value_of(stored);
    str::from_utf8(value.as_bytes()).map_or_else(|_| text_of(value.as_bytes()), str::to_owned)
}

/// Returns a header's value as text. Repeated lines form one list (RFC 9110, 5.3), and are joined with commas as in S3.
fn joined(headers: &HeaderMap, name: &str) -> Option<String> {
    let mut values = headers.get_all(name).iter();
    let mut text: String = text_of(values.next()?.as_bytes());
    for value in values {
        text.push(',');
        text.push_str(&text_of(value.as_bytes()));
    }
    Some(text)
}

fn text_of(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

/// Whether CopyObject takes the new object's metadata from the source object or from the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetadataDirective {
    /// Use the source's headers and metadata, and ignore the request's.
    Copy,
    /// Use the headers and metadata in the request, and ignore those of the source object.
    Replace,
}

impl MetadataDirective {
    /// Reads `x-amz-metadata-directive`; copying is the default.
    pub fn from_headers(headers: &HeaderMap) -> Result<Self, S3Error> {
        Ok(Self::named(headers)?.unwrap_or(Self::Copy))
    }

    /// Returns the value as it appears in `x-amz-metadata-directive`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Copy => "COPY",
            Self::Replace => "REPLACE",
        }
    }

    /// Parses `x-amz-metadata-directive`, or returns `None` if the header is absent.
    pub(super) fn named(headers: &HeaderMap) -> Result<Option<Self>, S3Error> {
        match joined(headers, "x-amz-metadata-directive").as_deref() {
            None => Ok(None),
            Some("COPY") => Ok(Some(Self::Copy)),
            Some("REPLACE") => Ok(Some(Self::Replace)),
            Some(other) => Err(S3Error::invalid_argument(
                "Unknown metadata directive.",
                "x-amz-metadata-directive",
                other,
            )),
        }
    }
}

/// The `response-*` query parameters of a GET or HEAD, which override headers of the response
/// (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_GetObject.html>).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResponseOverrides {
    overrides: Vec<(&'static str, HeaderValue)>,
}

impl ResponseOverrides {
    /// Parses the `response-*` query parameters, which override response headers. Refuses control characters in their values,
    /// because a line break could inject another header.
    pub fn from_query(query: &Query) -> Result<Self, S3Error> {
        if !query.iter().any(|(name, _)| name.starts_with("response-")) {
            return Ok(Self::default());
        }
        let mut overrides = Vec::new();
        for name in STORED {
            let parameter = format!("response-{name}");
            let Some(value) = query.get_non_empty(&parameter) else {
                continue;
            };
            let value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| {
                S3Error::invalid_argument("Header value cannot be represented.", parameter, value)
            })?;
            overrides.push((name, value));
        }
        Ok(Self { overrides })
    }

    /// Refuses `response-*` parameters in an anonymous request. Otherwise anyone could override the `Content-Type` of somebody
    /// else's public object, and have it served as a web page.
    pub fn refuse_if_anonymous(&self, is_anonymous: bool) -> Result<(), S3Error> {
        if is_anonymous && !self.overrides.is_empty() {
            return Err(S3Error::invalid_request(
                "Request specific response headers cannot be used for anonymous GET requests.",
            ));
        }
        Ok(())
    }

    /// Applies the overrides to a response's headers.
    pub fn apply(&self, answer: &mut HeaderMap) {
        for (name, value) in &self.overrides {
            answer.insert(*name, value.clone());
        }
    }
}

/// Adds an object's stored headers and metadata to a response.
///
/// Requests cannot store invalid headers, but data from a disk is not trusted. An invalid byte in a value becomes a space.
/// Metadata with an invalid name is left out and counted in `x-amz-missing-meta`, as in S3.
pub fn write_stored(
    headers: &[(String, String)],
    metadata: &[(String, String)],
    answer: &mut HeaderMap,
) {
    for (name, value) in headers {
        if let Some(name) = STORED
            .iter()
            .chain([&REDIRECT])
            .find(|known| *known == name)
        {
            answer.insert(*name, value_of(value));
        }
    }
    if !answer.contains_key(header::CONTENT_TYPE) {
        answer.insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static(DEFAULT_CONTENT_TYPE),
        );
    }

    let mut missing = 0_u32;
    for (name, value) in metadata {
        match HeaderName::from_bytes([METADATA_PREFIX, name].concat().as_bytes()) {
            Ok(name) if value.is_ascii() => {
                answer.insert(name, value_of(value));
            }
            Ok(name) => put_header(answer, name, &encoded_words::encode(&metadata_text(value))),
            Err(_) => missing += 1,
        }
    }
    if missing > 0 {
        answer.insert("x-amz-missing-meta", HeaderValue::from(missing));
    }
}

/// Sets a header from text. A value with a control character is left out, so it cannot inject a line.
pub fn put_header(headers: &mut HeaderMap, name: impl IntoHeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
        headers.insert(name, value);
    }
}

fn value_of(text: &str) -> HeaderValue {
    if text.is_ascii()
        && let Ok(value) = HeaderValue::from_bytes(text.as_bytes())
    {
        return value;
    }
    let mut bytes = Vec::with_capacity(text.len());
    for c in text.chars() {
        match u8::try_from(c) {
            Ok(byte) if byte.is_ascii_control() && byte != b'\t' => bytes.push(b' '),
            Ok(byte) => bytes.push(byte),
            Err(_) => bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    HeaderValue::from_bytes(&bytes).unwrap_or_else(|_| HeaderValue::from_static(""))
}

/// Refuses a request whose headers exceed S3's limit of 8 KiB. Each header counts with its name, its value, and four bytes for
/// the colon, space and CRLF.
pub fn check_section_size(headers: &HeaderMap) -> Result<(), S3Error> {
    let size_bytes: usize = headers
        .iter()
        .map(|(name, value)| name.as_str().len() + value.len() + 4)
        .sum();
    if size_bytes > SECTION_BYTES_MAX {
        return Err(S3Error::new(ErrorCode::RequestHeaderSectionTooLarge)
            .with_extra("MaxSizeAllowed", SECTION_BYTES_MAX.to_string()));
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn map(pairs: &[(&'static str, &[u8])]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.append(*name, HeaderValue::from_bytes(value).unwrap());
        }
        headers
    }

    fn answer_to(request: &HeaderMap) -> HeaderMap {
        let stored = ObjectHeaders::from_request(request).unwrap();
        let mut answer = HeaderMap::new();
        write_stored(&stored.headers, &stored.metadata, &mut answer);
        answer
    }

    #[test]
    fn what_is_stored_is_answered_byte_by_byte() {
        let pairs: [(&str, &[u8]); 8] = [
            ("content-type", b"text/html; charset=utf-8"),
            ("cache-control", b"max-age=1"),
            (
                "content-disposition",
                "attachment; filename=\"\u{fc}.txt\"".as_bytes(),
            ),
            ("content-language", b"de"),
            ("expires", b"not a date"),
            (REDIRECT, b"/elsewhere"),
            ("x-amz-meta-word", b"=?UTF-8?B?w6k=?="),
            ("x-amz-meta-empty", b""),
        ];
        assert_eq!(answer_to(&map(&pairs)), map(&pairs));
    }

    #[test]
    fn metadata_is_answered_in_ascii_and_can_be_sent_back() {
        let answer = |sent: &[u8]| {
            let answer = answer_to(&map(&[("x-amz-meta-a", sent)]));
            answer["x-amz-meta-a"].to_str().unwrap().to_owned()
        };
        let word = "=?UTF-8?B?w6k=?=";
        for (sent, shown) in [
            ("\u{e9}".as_bytes(), word),
            (b"\xe9", word),
            (b"=?iso-8859-1?Q?=E9?=", word),
            (b"=?UTF-8?Q?a_b?=", "a b"),
            (b"=?UTF-8?Q?a=0D=0Ab?=", "=?UTF-8?Q?a=0D=0Ab?="),
            (b"=?UTF-8?Q?a_?=", "=?UTF-8?Q?a_?="),
            (
                b"=?UTF-8?B?PT9VVEYtOD9RP2E/PQ==?=",
                "=?UTF-8?B?PT9VVEYtOD9RP2E/PQ==?=",
            ),
        ] {
            assert_eq!(answer(sent), shown);
            assert_eq!(answer(shown.as_bytes()), shown);
        }

        // The limit counts the text, not its encoding.
        let longest = answer("\u{e9}".repeat(1023).as_bytes());
        assert_eq!(answer(longest.as_bytes()), longest);
    }

    #[test]
    fn a_stored_word_is_not_encoded_again() {
        let word = "=?utf-8?Q?=C3=A9?=";
        let mut answer = HeaderMap::new();
        write_stored(&[], &[("a".to_owned(), word.to_owned())], &mut answer);
        assert_eq!(answer["x-amz-meta-a"], word);
        assert_eq!(metadata_text(word), metadata_text("\u{c3}\u{a9}"));
    }

    #[test]
    fn a_copy_sends_visitors_where_its_request_says() {
        let source = ObjectHeaders::from_request(&map(&[("expires", b"x"), (REDIRECT, b"/a")]));
        let source = source.unwrap();
        let of = |request: &[(&'static str, &[u8])]| {
            let copy = source.clone().copied(&map(request));
            let mut answer = HeaderMap::new();
            write_stored(&copy.headers, &copy.metadata, &mut answer);
            assert_eq!(answer["expires"], "x");
            answer.remove(REDIRECT)
        };
        assert_eq!(of(&[]), None);
        assert_eq!(of(&[(REDIRECT, b"/b")]).unwrap(), "/b");
    }

    #[test]
    fn row_71_the_type_is_answered_as_stored() {
        assert_eq!(
            answer_to(&map(&[("content-type", b"text/html")]))["content-type"],
            "text/html"
        );
        assert_eq!(
            answer_to(&HeaderMap::new())["content-type"],
            DEFAULT_CONTENT_TYPE
        );
    }

    #[test]
    fn aws_chunked_is_no_encoding_of_the_object() {
        for (sent, stored) in [
            ("aws-chunked", None),
            ("AWS-Chunked,", None),
            ("aws-chunked,gzip", Some("gzip")),
            ("gzip, aws-chunked, br", Some("gzip,br")),
            ("gzip, br", Some("gzip, br")),
            ("", None),
        ] {
            let answer = answer_to(&map(&[("content-encoding", sent.as_bytes())]));
            assert_eq!(
                answer.get("content-encoding").map(|v| v.to_str().unwrap()),
                stored,
                "{sent}"
            );
        }
        let two = map(&[
            ("content-encoding", b"aws-chunked"),
            ("content-encoding", b"gzip"),
        ]);
        assert_eq!(answer_to(&two)["content-encoding"], "gzip");
    }

    #[test]
    fn repeated_metadata_is_one_list() {
        assert_eq!(
            answer_to(&map(&[("x-amz-meta-a", b"1"), ("x-amz-meta-a", b"2")]))["x-amz-meta-a"],
            "1,2"
        );
    }

    #[test]
    fn metadata_has_2048_bytes() {
        let fits = map(&[("x-amz-meta-a", &[b'x'; 2047])]);
        assert!(ObjectHeaders::from_request(&fits).is_ok());
        let umlauts = map(&[("x-amz-meta-a", "\u{e9}".repeat(1023).as_bytes())]);
        assert!(ObjectHeaders::from_request(&umlauts).is_ok());
        for value in [vec![b'x'; 2048], "\u{e9}".repeat(1024).into_bytes()] {
            let error = ObjectHeaders::from_request(&map(&[("x-amz-meta-a", &value)])).unwrap_err();
            assert_eq!(error.code, ErrorCode::MetadataTooLarge);
        }
    }

    #[test]
    fn row_69_an_override_never_makes_a_header_line() {
        for name in STORED {
            for value in [
                "a%0D%0Ax-evil:%201",
                "a%0Ab",
                "a%0Db",
                "a%00b",
                "%7F",
                "%01",
            ] {
                let query = Query::parse(&format!("response-{name}={value}")).unwrap();
                let error = ResponseOverrides::from_query(&query).unwrap_err();
                assert_eq!(error.code, ErrorCode::InvalidArgument, "{name} {value}");
            }
        }

        let query = Query::parse(
            "response-content-type=text/plain%3B%20a&response-expires=x&response-foo=y",
        )
        .unwrap();
        let mut answer = map(&[("content-type", b"text/html")]);
        ResponseOverrides::from_query(&query)
            .unwrap()
            .apply(&mut answer);
        assert_eq!(
            answer,
            map(&[("content-type", b"text/plain; a"), ("expires", b"x")])
        );
    }

    #[test]
    fn row_68_overrides_are_not_for_anonymous_callers() {
        let query = Query::parse("response-content-type=text/html").unwrap();
        let overrides = ResponseOverrides::from_query(&query).unwrap();
        assert_eq!(
            overrides.refuse_if_anonymous(true).unwrap_err().code,
            ErrorCode::InvalidRequest
        );
        assert!(overrides.refuse_if_anonymous(false).is_ok());
        assert!(
            ResponseOverrides::default()
                .refuse_if_anonymous(true)
                .is_ok()
        );
    }

    #[test]
    fn a_damaged_stored_value_never_makes_a_header_line() {
        let mut answer = HeaderMap::new();
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        write_stored(
            &[
                pair("content-type", "a\r\nx-evil: 1"),
                pair("set-cookie", "x"),
            ],
            &[
                pair("a", "b\0c\u{20ac}"),
                pair("x\r\ny", "z"),
                pair("", "z"),
            ],
            &mut answer,
        );
        assert_eq!(answer["content-type"], "a  x-evil: 1");
        assert_eq!(answer["x-amz-meta-a"], encoded_words::encode("b c\u{20ac}"));
        assert!(!answer.contains_key("set-cookie") && !answer.contains_key("x-evil"));
        assert_eq!(answer["x-amz-missing-meta"], "1");
    }

    #[test]
    fn row_103_a_large_header_section_is_refused() {
        for size in [16 * 1024, 100 * 1024] {
            let headers = map(&[("x-amz-meta-a", &vec![b'x'; size])]);
            assert_eq!(
                check_section_size(&headers).unwrap_err().code,
                ErrorCode::RequestHeaderSectionTooLarge
            );
        }
        assert!(check_section_size(&map(&[("x-amz-meta-a", &[b'x'; 2048])])).is_ok());
    }

    #[test]
    fn an_unknown_metadata_directive_is_refused() {
        let read = |value: &[u8]| {
            MetadataDirective::from_headers(&map(&[("x-amz-metadata-directive", value)]))
        };
        assert_eq!(read(b"REPLACE").unwrap(), MetadataDirective::Replace);
        assert_eq!(read(b"COPY").unwrap(), MetadataDirective::Copy);
        assert_eq!(
            read(b"replace").unwrap_err().code,
            ErrorCode::InvalidArgument
        );
        assert_eq!(
            MetadataDirective::from_headers(&HeaderMap::new()).unwrap(),
            MetadataDirective::Copy
        );
    }
}
