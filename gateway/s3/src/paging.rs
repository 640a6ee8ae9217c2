//! Parses the parameters of listings: page size, starting point and encoding.
//!
//! Every number is checked and capped here; continuation tokens are interpreted by [`super::token`] and the code that issued
//! them.

use super::digits::decimal;
use super::error::S3Error;
use super::query::Query;

/// The maximum number of keys, uploads or parts in one page.
pub const PAGE_MAX: u32 = 1_000;
/// The maximum number of buckets in one page of ListBuckets.
pub const BUCKETS_PAGE_MAX: u32 = 10_000;

/// The prefix, delimiter and page size that a listing asks for. An empty value is kept distinct from an absent one, because
/// policies can tell them apart, as on AWS.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListSelection {
    /// The `prefix` parameter.
    pub prefix: Option<String>,
    /// The `delimiter` parameter.
    pub delimiter: Option<String>,
    /// The `max-keys` parameter as the client sent it. It may exceed the maximum page size.
    pub max_keys: Option<u32>,
}

impl ListSelection {
    /// Reads the query of a listing of objects or versions.
    pub fn of_objects(query: &Query) -> Result<Self, S3Error> {
        Ok(Self {
            max_keys: number(query, "max-keys")?,
            ..Self::of_uploads(query)
        })
    }

    /// Reads the query of a listing of uploads, which has no `max-keys`.
    pub fn of_uploads(query: &Query) -> Self {
        let text = |name| query.get(name).map(str::to_owned);
        Self {
            prefix: text("prefix"),
            delimiter: text("delimiter"),
            max_keys: None,
        }
    }

    /// Returns the prefix that listed keys must have. It is empty if the request gave none.
    pub fn prefix(&self) -> &str {
        self.prefix.as_deref().unwrap_or("")
    }

    /// The delimiter; an empty one counts as absent.
    pub fn delimiter(&self) -> Option<&str> {
        self.delimiter.as_deref().filter(|text| !text.is_empty())
    }

    /// Returns the maximum number of keys in a page: `max-keys`, capped at 1,000. The default is 1,000.
    pub fn page_size(&self) -> u32 {
        self.max_keys.map_or(PAGE_MAX, |size| size.min(PAGE_MAX))
    }
}

/// Parses `max-uploads`, and caps it at 1,000. The default is 1,000.
pub fn max_uploads(query: &Query) -> Result<u32, S3Error> {
    page_size(query, "max-uploads")
}

/// Parses `max-parts`, and caps it at 1,000. The default is 1,000.
pub fn max_parts(query: &Query) -> Result<u32, S3Error> {
    page_size(query, "max-parts")
}

fn page_size(query: &Query, name: &'static str) -> Result<u32, S3Error> {
    Ok(number(query, name)?.map_or(PAGE_MAX, |size| size.min(PAGE_MAX)))
}

/// Parses `max-buckets`, which must be 1 to 10,000. Returns `None` if it is absent. All buckets are then listed at once, as
/// clients that predate paging expect.
pub fn max_buckets(query: &Query) -> Result<Option<u32>, S3Error> {
    match number(query, "max-buckets")? {
        Some(0) => Err(S3Error::invalid_argument(
            "Argument max-buckets must be an integer between 1 and 10000",
            "max-buckets",
            "0",
        )),
        Some(size) if size > BUCKETS_PAGE_MAX => Err(S3Error::invalid_argument(
            "Argument max-buckets must be an integer between 1 and 10000",
            "max-buckets",
            size.to_string(),
        )),
        other => Ok(other),
    }
}

/// Parses `part-number-marker`, the part number after which the listing starts. The default is 0.
pub fn part_number_marker(query: &Query) -> Result<u16, S3Error> {
    let marker = number(query, "part-number-marker")?.unwrap_or(0);
    Ok(u16::try_from(marker).unwrap_or(u16::MAX))
}

/// Parses `partNumber`, which must be 1 to 10,000.
pub fn part_number(query: &Query) -> Result<Option<u16>, S3Error> {
    let Some(text) = query.get_non_empty("partNumber") else {
        return Ok(None);
    };
    match decimal::<u32>(text) {
        Some(number @ 1..=10_000) => Ok(u16::try_from(number).ok()),
        _ => Err(S3Error::invalid_argument(
            "Part number must be an integer between 1 and 10000, inclusive",
            "partNumber",
            text,
        )),
    }
}

/// Returns whether the request has `encoding-type=url`, which asks for percent-encoded keys in the response. Any other encoding
/// is refused.
pub fn encodes_url(query: &Query) -> Result<bool, S3Error> {
    match query.get_non_empty("encoding-type") {
        None => Ok(false),
        Some("url") => Ok(true),
        Some(other) => Err(S3Error::invalid_argument(
            "Invalid Encoding Method specified in Request",
            "encoding-type",
            other,
        )),
    }
}

/// Returns whether `fetch-owner` is `true`. Any other value counts as false.
pub fn fetches_owner(query: &Query) -> bool {
    query
        .get("fetch-owner")
        .is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

fn number(query: &Query, name: &'static str) -> Result<Option<u32>, S3Error> {
    let Some(text) = query.get_non_empty(name) else {
        return Ok(None);
    };
    // S3 parses these numbers as signed 32-bit integers, and refuses larger ones.
    match decimal::<u32>(text).filter(|number| i32::try_from(*number).is_ok()) {
        Some(number) => Ok(Some(number)),
        None if text
            .strip_prefix('-')
            .is_some_and(|rest| decimal::<u32>(rest).is_some()) =>
        {
            Err(S3Error::invalid_argument(
                format!("Argument {name} must be an integer between 0 and 2147483647"),
                name,
                text,
            ))
        }
        None => Err(S3Error::invalid_argument(
            format!("Provided {name} not an integer or within integer range"),
            name,
            text,
        )),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn max_keys(query: &Query) -> Result<u32, S3Error> {
        ListSelection::of_objects(query).map(|listing| listing.page_size())
    }
    use crate::error::ErrorCode;

    fn query(raw: &str) -> Query {
        Query::parse(raw).unwrap()
    }

    #[test]
    fn row_91_a_page_has_at_most_1000_keys() {
        assert_eq!(max_keys(&query("max-keys=1000000")).unwrap(), 1000);
        assert_eq!(max_keys(&query("max-keys=2147483647")).unwrap(), 1000);
        assert_eq!(max_keys(&query("max-keys=0")).unwrap(), 0);
        assert_eq!(max_keys(&query("max-keys=7")).unwrap(), 7);
        assert_eq!(max_keys(&query("")).unwrap(), 1000);
    }

    #[test]
    fn row_92_url_is_the_only_encoding() {
        assert!(encodes_url(&query("encoding-type=url")).unwrap());
        assert!(!encodes_url(&query("")).unwrap());
        assert!(!encodes_url(&query("encoding-type=")).unwrap());
        for value in ["URL", "base64", "url "] {
            let error = encodes_url(&query(&format!("encoding-type={value}"))).unwrap_err();
            assert_eq!(error.code, ErrorCode::InvalidArgument, "{value}");
        }
    }

    #[test]
    fn row_96_odd_numbers_are_refused() {
        for value in [
            "-1",
            "x",
            "1.5",
            "%2B1",
            "0x10",
            "99999999999999999999",
            "2147483648",
            "+1",
            "-",
        ] {
            let code = |result: Result<u32, S3Error>| result.unwrap_err().code;
            let arg = ErrorCode::InvalidArgument;
            assert_eq!(
                code(max_keys(&query(&format!("max-keys={value}")))),
                arg,
                "{value}"
            );
            assert_eq!(
                code(max_uploads(&query(&format!("max-uploads={value}")))),
                arg,
                "{value}"
            );
            assert_eq!(
                code(max_parts(&query(&format!("max-parts={value}")))),
                arg,
                "{value}"
            );
            assert_eq!(
                code(
                    part_number_marker(&query(&format!("part-number-marker={value}")))
                        .map(u32::from)
                ),
                arg,
                "{value}"
            );
        }
        assert_eq!(
            part_number_marker(&query("part-number-marker=70000")).unwrap(),
            u16::MAX
        );
        for value in ["0", "10001", "-1"] {
            assert_eq!(
                max_buckets(&query(&format!("max-buckets={value}")))
                    .unwrap_err()
                    .code,
                ErrorCode::InvalidArgument
            );
        }
    }

    #[test]
    fn an_empty_number_is_none() {
        assert_eq!(max_keys(&query("max-keys=")).unwrap(), 1000);
        assert_eq!(max_uploads(&query("max-uploads=")).unwrap(), 1000);
        assert_eq!(max_parts(&query("max-parts=")).unwrap(), 1000);
        assert_eq!(max_buckets(&query("max-buckets=")).unwrap(), None);
        assert_eq!(part_number(&query("partNumber=")).unwrap(), None);
        let marker = part_number_marker(&query("part-number-marker="));
        assert_eq!(marker.unwrap(), 0);
    }

    #[test]
    fn row_117_a_part_number_is_1_to_10000() {
        assert_eq!(
            part_number(&query("partNumber=10000")).unwrap(),
            Some(10_000)
        );
        assert_eq!(part_number(&query("")).unwrap(), None);
        for value in ["0", "10001", "-1", "x", "99999999999999999999"] {
            assert_eq!(
                part_number(&query(&format!("partNumber={value}")))
                    .unwrap_err()
                    .code,
                ErrorCode::InvalidArgument,
                "{value}"
            );
        }
    }
}
