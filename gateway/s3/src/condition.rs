//! Parses and evaluates the conditions of requests, such as `If-Match`.
//!
//! Reads follow S3's order of precedence (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/conditional-reads.html>). Writes
//! support only `If-Match` and `If-None-Match: *`
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/conditional-writes.html>). The functions are pure, so a write's
//! condition can be evaluated inside the consensus round that commits the write. Dates are in whole seconds, as in HTTP.

use super::error::{ErrorCode, S3Error};
use super::etag::{ETag, ETagMatch};
use http::HeaderMap;
use http::header::{
    HeaderName, IF_MATCH, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_RANGE, IF_UNMODIFIED_SINCE,
};
use std::time::{SystemTime, UNIX_EPOCH};

const COPY_IF_MATCH: HeaderName = HeaderName::from_static("x-amz-copy-source-if-match");
const COPY_IF_NONE_MATCH: HeaderName = HeaderName::from_static("x-amz-copy-source-if-none-match");
const COPY_IF_MODIFIED_SINCE: HeaderName =
    HeaderName::from_static("x-amz-copy-source-if-modified-since");
const COPY_IF_UNMODIFIED_SINCE: HeaderName =
    HeaderName::from_static("x-amz-copy-source-if-unmodified-since");
const IF_MATCH_LAST_MODIFIED_TIME: HeaderName =
    HeaderName::from_static("x-amz-if-match-last-modified-time");
const IF_MATCH_SIZE: HeaderName = HeaderName::from_static("x-amz-if-match-size");

/// The conditional headers of a read. The default value has no conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadCondition {
    if_match: Option<ETagMatch>,
    if_none_match: Option<ETagMatch>,
    if_modified_since_unix_s: Option<u64>,
    if_unmodified_since_unix_s: Option<u64>,
}

/// The result of evaluating a read's conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadVerdict {
    /// The conditions hold, so the object is served.
    Proceed,
    /// Respond with 304. The field names the header that caused this.
    NotModified(&'static str),
    /// Respond with 412. The field names the header whose condition failed.
    PreconditionFailed(&'static str),
}

impl ReadCondition {
    /// Parses the conditions of a GET or HEAD. An invalid date is ignored (RFC 9110, 13.1.3).
    pub fn parse(headers: &HeaderMap) -> Self {
        Self::from_headers(
            headers,
            &IF_MATCH,
            &IF_NONE_MATCH,
            &IF_MODIFIED_SINCE,
            &IF_UNMODIFIED_SINCE,
        )
    }

    /// Parses the conditions that CopyObject or UploadPartCopy places on its source object: `x-amz-copy-source-if-*`.
    pub fn parse_copy_source(headers: &HeaderMap) -> Self {
        Self::from_headers(
            headers,
            &COPY_IF_MATCH,
            &COPY_IF_NONE_MATCH,
            &COPY_IF_MODIFIED_SINCE,
            &COPY_IF_UNMODIFIED_SINCE,
        )
    }

    fn from_headers(
        headers: &HeaderMap,
        if_match: &HeaderName,
        if_none_match: &HeaderName,
        if_modified_since: &HeaderName,
        if_unmodified_since: &HeaderName,
    ) -> Self {
        Self {
            if_match: tags(headers, if_match),
            if_none_match: tags(headers, if_none_match),
            if_modified_since_unix_s: date(headers, if_modified_since),
            if_unmodified_since_unix_s: date(headers, if_unmodified_since),
        }
    }
}

/// Evaluates a read's conditions against an object's ETag and modification time.
///
/// `If-Match` overrides `If-Unmodified-Since`, and `If-None-Match` overrides `If-Modified-Since`. An `If-Modified-Since` date in
/// the future is ignored. RFC 9110 dropped that rule, but S3 still follows it (<https://github.com/apache/opendal/pull/5500>).
pub fn evaluate_read(
    condition: &ReadCondition,
    etag: &ETag,
    last_modified: SystemTime,
    now: SystemTime,
) -> ReadVerdict {
    let modified_unix_s = unix_s(last_modified);
    // An `If-Modified-Since` date in the future is ignored below. But a client may send back the object's modification time,
    // which comes from another clock that may be slightly ahead. So count everything up to that time as not in the future.
    let present_unix_s = unix_s(now).max(modified_unix_s);

    match (&condition.if_match, condition.if_unmodified_since_unix_s) {
        (Some(wanted), _) if !wanted.matches_strongly(etag) => {
            return ReadVerdict::PreconditionFailed("If-Match");
        }
        (None, Some(date)) if modified_unix_s > date => {
            return ReadVerdict::PreconditionFailed("If-Unmodified-Since");
        }
        _ => {}
    }

    match (&condition.if_none_match, condition.if_modified_since_unix_s) {
        (Some(known), _) if known.matches_weakly(etag) => ReadVerdict::NotModified("If-None-Match"),
        (None, Some(date)) if (modified_unix_s..=present_unix_s).contains(&date) => {
            ReadVerdict::NotModified("If-Modified-Since")
        }
        _ => ReadVerdict::Proceed,
    }
}

/// Returns whether `If-Range` allows the request's `Range` to be served.
///
/// `If-Range` identifies the object that the client already has part of. If that object has been replaced, the client must get
/// the whole new one (RFC 9110, 13.1.5), or it would splice two objects together. A date in `If-Range` never matches, because two
/// objects may have been written in the same second.
pub fn if_range_matches(headers: &HeaderMap, etag: &ETag) -> bool {
    let Some(value) = headers.get(IF_RANGE) else {
        return true;
    };
    // `If-Range` takes a single ETag, not a list. An invalid ETag matches no object.
    let wanted = ETagMatch::parse(value.as_bytes());
    matches!(&wanted, ETagMatch::OneOf(tags) if tags.len() == 1) && wanted.matches_strongly(etag)
}

/// Evaluates the `x-amz-copy-source-if-*` conditions against the source object of a copy request. They work like the conditions
/// of a GET, except that "not modified" (304) is an error too.
///
/// # Errors
/// `PreconditionFailed` (412).
pub fn evaluate_copy_source(
    condition: &ReadCondition,
    etag: &ETag,
    last_modified: SystemTime,
    now: SystemTime,
) -> Result<(), S3Error> {
    match evaluate_read(condition, etag, last_modified, now) {
        ReadVerdict::Proceed => Ok(()),
        ReadVerdict::NotModified(header) | ReadVerdict::PreconditionFailed(header) => {
            Err(failed(format!("x-amz-copy-source-{header}")))
        }
    }
}

/// Returns a `PreconditionFailed` error that names the header whose condition failed.
pub fn failed(header: impl Into<String>) -> S3Error {
    S3Error::new(ErrorCode::PreconditionFailed).with_extra("Condition", header)
}

/// The condition that a write places on the object that it replaces or deletes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum WriteCondition {
    /// The write is unconditional.
    #[default]
    None,
    /// The object must exist and match one of these ETags.
    IfMatch(ETagMatch),
    /// The key must have no object.
    IfAbsent,
}

/// The result of evaluating a write's condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteVerdict {
    /// The condition holds, so the write goes ahead.
    Proceed,
    /// The condition does not hold: respond with 412.
    PreconditionFailed,
    /// The request has `If-Match`, but the key has no object: respond with 404.
    NoSuchKey,
}

impl WriteCondition {
    /// Parses the condition of a write, such as PutObject, CopyObject, CompleteMultipartUpload or DeleteObject.
    ///
    /// # Errors
    /// `NotImplemented` for every unsupported condition, so that none is silently ignored. These are `If-None-Match` with a value
    /// other than `*`, `If-Match` together with `If-None-Match`, conditions on dates, and the conditions of AWS's directory
    /// buckets.
    pub fn parse(headers: &HeaderMap) -> Result<Self, S3Error> {
        for header in [
            &IF_MODIFIED_SINCE,
            &IF_UNMODIFIED_SINCE,
            &IF_MATCH_LAST_MODIFIED_TIME,
            &IF_MATCH_SIZE,
        ] {
            if headers.contains_key(header) {
                return Err(not_implemented(header.as_str()));
            }
        }
        match (tags(headers, &IF_MATCH), tags(headers, &IF_NONE_MATCH)) {
            (None, None) => Ok(Self::None),
            (Some(wanted), None) => Ok(Self::IfMatch(wanted)),
            (None, Some(ETagMatch::Any)) => Ok(Self::IfAbsent),
            (None, Some(_)) => Err(not_implemented("If-None-Match").with_extra(
                ADDITIONAL,
                "We don't accept the provided value of If-None-Match header for this API",
            )),
            (Some(_), Some(_)) => Err(not_implemented("If-Match,If-None-Match").with_extra(
                ADDITIONAL,
                "Multiple conditional request headers present in the request",
            )),
        }
    }

    /// Builds the condition for one entry of a DeleteObjects request from the entry's `ETag` element.
    pub fn if_match(etag: &str) -> Self {
        Self::IfMatch(ETagMatch::parse(etag.as_bytes()))
    }
}

/// Evaluates a write's condition. `current` is the ETag of the current object, or `None` if the key has no object or its newest
/// version is a delete marker.
pub fn evaluate_write(condition: &WriteCondition, current: Option<&ETag>) -> WriteVerdict {
    match (condition, current) {
        (WriteCondition::None, _) | (WriteCondition::IfAbsent, None) => WriteVerdict::Proceed,
        (WriteCondition::IfAbsent, Some(_)) => WriteVerdict::PreconditionFailed,
        (WriteCondition::IfMatch(_), None) => WriteVerdict::NoSuchKey,
        (WriteCondition::IfMatch(wanted), Some(etag)) if wanted.matches_strongly(etag) => {
            WriteVerdict::Proceed
        }
        (WriteCondition::IfMatch(_), Some(_)) => WriteVerdict::PreconditionFailed,
    }
}

const ADDITIONAL: &str = "additionalMessage";

fn not_implemented(header: &str) -> S3Error {
    S3Error::with_message(
        ErrorCode::NotImplemented,
        format!("A header you provided implies functionality that is not implemented: {header}"),
    )
    .with_extra("Header", header)
}

/// Parses the ETags in a header. Repeated header lines form one list (RFC 9110, 5.3).
fn tags(headers: &HeaderMap, name: &HeaderName) -> Option<ETagMatch> {
    let lines: Vec<&[u8]> = headers
        .get_all(name)
        .iter()
        .map(http::HeaderValue::as_bytes)
        .collect();
    (!lines.is_empty()).then(|| ETagMatch::parse(&lines.join(&b", "[..])))
}

fn date(headers: &HeaderMap, name: &HeaderName) -> Option<u64> {
    let text = headers.get(name)?.to_str().ok()?;
    httpdate::parse_http_date(text).ok().map(unix_s)
}

fn unix_s(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_secs())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use std::time::Duration;

    const DATE: &str = "Sat, 26 Oct 1985 08:15:00 GMT";
    const DATE_UNIX_S: u64 = 499_162_500;

    fn headers(lines: &[(&'static str, &str)]) -> HeaderMap {
        lines
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap()))
            .collect()
    }

    /// Asserts that a read with the header `lines` gets the verdict `expected`.
    ///
    /// The object has the ETag `a`, and was modified `offset_s` + 0.5 seconds after `DATE`. The current time is the modification
    /// time or `DATE`, whichever is later.
    #[track_caller]
    fn check_read(lines: &[(&'static str, &str)], offset_s: i64, expected: ReadVerdict) {
        let modified = UNIX_EPOCH
            + Duration::from_millis(DATE_UNIX_S.saturating_add_signed(offset_s) * 1000 + 500);
        let now = modified.max(UNIX_EPOCH + Duration::from_secs(DATE_UNIX_S));
        let condition = ReadCondition::parse(&headers(lines));
        assert_eq!(
            evaluate_read(&condition, &ETag::from_text("a"), modified, now),
            expected
        );

        let copy: Vec<_> = lines
            .iter()
            .map(|(name, value)| {
                (
                    HeaderName::try_from(format!("x-amz-copy-source-{name}")).unwrap(),
                    value.parse().unwrap(),
                )
            })
            .collect();
        let copied = evaluate_copy_source(
            &ReadCondition::parse_copy_source(&copy.into_iter().collect()),
            &ETag::from_text("a"),
            modified,
            now,
        );
        let by = match expected {
            ReadVerdict::Proceed => None,
            ReadVerdict::NotModified(by) | ReadVerdict::PreconditionFailed(by) => {
                Some(("Condition", format!("x-amz-copy-source-{by}")))
            }
        };
        assert_eq!(copied.err().map(|error| error.extra), by.map(|by| vec![by]));
    }

    #[test]
    fn reads_obey_each_condition() {
        use ReadVerdict::{NotModified, PreconditionFailed, Proceed};
        check_read(&[], 0, Proceed);
        check_read(&[("if-match", "\"a\"")], 0, Proceed);
        check_read(&[("if-match", "a")], 0, Proceed);
        check_read(&[("if-match", "\"b\"")], 0, PreconditionFailed("If-Match"));
        check_read(
            &[("if-match", "W/\"a\"")],
            0,
            PreconditionFailed("If-Match"),
        );
        check_read(
            &[("if-none-match", "W/\"a\"")],
            0,
            NotModified("If-None-Match"),
        );
        check_read(&[("if-none-match", "*")], 0, NotModified("If-None-Match"));
        check_read(&[("if-none-match", "\"b\"")], 0, Proceed);
        check_read(
            &[("if-modified-since", DATE)],
            0,
            NotModified("If-Modified-Since"),
        );
        check_read(&[("if-modified-since", DATE)], 1, Proceed);
        check_read(&[("if-unmodified-since", DATE)], 0, Proceed);
        check_read(
            &[("if-unmodified-since", DATE)],
            1,
            PreconditionFailed("If-Unmodified-Since"),
        );
        check_read(&[("if-unmodified-since", "yesterday")], 1, Proceed);
        check_read(&[("if-modified-since", "yesterday")], -1, Proceed);
    }

    #[test]
    fn modified_since_a_date_in_the_future_demands_nothing() {
        let condition = ReadCondition::parse(&headers(&[("if-modified-since", DATE)]));
        let at = |unix_s| UNIX_EPOCH + Duration::from_secs(unix_s);
        let judged =
            |modified, now| evaluate_read(&condition, &ETag::from_text("a"), at(modified), at(now));
        let (before, date) = (DATE_UNIX_S - 10, DATE_UNIX_S);
        assert_eq!(judged(before, date - 1), ReadVerdict::Proceed);
        let same = ReadVerdict::NotModified("If-Modified-Since");
        assert_eq!(judged(before, date), same);
        // The date is ahead of the reader's clock, but it is the object's own modification time, so it is not ignored.
        assert_eq!(judged(date, date - 1), same);
    }

    #[test]
    fn tags_outrank_dates() {
        use ReadVerdict::{NotModified, PreconditionFailed, Proceed};
        check_read(
            &[("if-match", "\"a\""), ("if-unmodified-since", DATE)],
            1,
            Proceed,
        );
        check_read(
            &[("if-match", "\"b\""), ("if-unmodified-since", DATE)],
            -1,
            PreconditionFailed("If-Match"),
        );
        check_read(
            &[("if-none-match", "\"a\""), ("if-modified-since", DATE)],
            1,
            NotModified("If-None-Match"),
        );
        check_read(
            &[("if-none-match", "\"b\""), ("if-modified-since", DATE)],
            -1,
            Proceed,
        );
        check_read(
            &[("if-match", "\"b\""), ("if-none-match", "\"a\"")],
            0,
            PreconditionFailed("If-Match"),
        );
    }

    #[test]
    fn a_range_counts_only_for_the_object_that_if_range_names() {
        let counts = |value: &str| {
            let headers = headers(&[("if-range", value)]);
            if_range_matches(&headers, &ETag::from_text("a"))
        };
        assert!(if_range_matches(&HeaderMap::new(), &ETag::from_text("a")));
        for value in ["\"a\"", "a"] {
            assert!(counts(value), "{value}");
        }
        for value in [
            "\"b\"",
            "W/\"a\"",
            "*",
            "\"a\", \"b\"",
            "",
            "garbage",
            // A date never matches, because two different objects may have been written in the same second.
            DATE,
        ] {
            assert!(!counts(value), "{value}");
        }
    }

    #[test]
    fn two_header_lines_are_one_list() {
        check_read(
            &[("if-match", "\"b\""), ("if-match", "\"a\"")],
            0,
            ReadVerdict::Proceed,
        );
    }

    #[test]
    fn writes_obey_their_condition() {
        let a = ETag::from_text("a");
        let check = |lines: &[(&'static str, &str)], current: Option<&ETag>| {
            evaluate_write(&WriteCondition::parse(&headers(lines)).unwrap(), current)
        };
        assert_eq!(check(&[], None), WriteVerdict::Proceed);
        assert_eq!(check(&[], Some(&a)), WriteVerdict::Proceed);
        assert_eq!(
            check(&[("if-none-match", "*")], None),
            WriteVerdict::Proceed
        );
        assert_eq!(
            check(&[("if-none-match", "*")], Some(&a)),
            WriteVerdict::PreconditionFailed
        );
        assert_eq!(check(&[("if-match", "*")], Some(&a)), WriteVerdict::Proceed);
        assert_eq!(
            check(&[("if-match", "\"a\"")], Some(&a)),
            WriteVerdict::Proceed
        );
        assert_eq!(
            evaluate_write(&WriteCondition::if_match("a"), Some(&a)),
            WriteVerdict::Proceed
        );
    }

    #[test]
    fn row_112_if_match_fails_on_another_tag_and_on_an_absent_key() {
        let condition = WriteCondition::parse(&headers(&[("if-match", "\"b\"")])).unwrap();
        assert_eq!(
            evaluate_write(&condition, Some(&ETag::from_text("a"))),
            WriteVerdict::PreconditionFailed
        );
        assert_eq!(evaluate_write(&condition, None), WriteVerdict::NoSuchKey);
        let any = WriteCondition::parse(&headers(&[("if-match", "*")])).unwrap();
        assert_eq!(evaluate_write(&any, None), WriteVerdict::NoSuchKey);
    }

    #[test]
    fn row_111_conditions_that_writes_do_not_have_are_not_implemented() {
        for lines in [
            &[("if-none-match", "\"a\"")][..],
            &[("if-none-match", "\"a\", *")],
            &[("if-none-match", "")],
            &[("if-match", "\"a\""), ("if-none-match", "*")],
            &[("if-modified-since", DATE)],
            &[("if-unmodified-since", DATE)],
            &[("x-amz-if-match-size", "3")],
            &[("x-amz-if-match-last-modified-time", DATE)],
        ] {
            let error = WriteCondition::parse(&headers(lines)).unwrap_err();
            assert_eq!(
                (error.code, error.status()),
                (ErrorCode::NotImplemented, 501),
                "{lines:?}"
            );
        }
    }
}
