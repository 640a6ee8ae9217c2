//! Object lock in request and response headers
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/object-lock.html>).

use super::error::{ErrorCode, S3Error};
use super::headers::put_header;
use super::time::{iso8601, parse_iso8601, years_after};
use http::{HeaderMap, HeaderName, HeaderValue};
use ringfort_ring::register::lock::{Held, Lock, Mode, Retention};
use ringfort_types::locks::{DefaultRetention, RetentionPeriod};

/// The header that enables object lock in CreateBucket.
pub const BUCKET_LOCK: &str = "x-amz-bucket-object-lock-enabled";
/// The header that asks to bypass retention in governance mode.
pub const BYPASS: &str = "x-amz-bypass-governance-retention";
pub const MODE: HeaderName = HeaderName::from_static("x-amz-object-lock-mode");
pub const UNTIL: HeaderName = HeaderName::from_static("x-amz-object-lock-retain-until-date");
pub const LEGAL_HOLD: HeaderName = HeaderName::from_static("x-amz-object-lock-legal-hold");

const DAY_MS: u64 = 86_400_000;

/// Parses a retention mode: `GOVERNANCE` or `COMPLIANCE`.
pub fn parse_mode(name: &str) -> Option<Mode> {
    match name {
        "GOVERNANCE" => Some(Mode::Governance),
        "COMPLIANCE" => Some(Mode::Compliance),
        _ => None,
    }
}

/// The mode's name.
pub const fn mode_name(mode: Mode) -> &'static str {
    match mode {
        Mode::Governance => "GOVERNANCE",
        Mode::Compliance => "COMPLIANCE",
    }
}

/// Parses the status of a legal hold: `ON` or `OFF`. Returns `None` for anything else.
pub fn parse_hold(status: &str) -> Option<bool> {
    match status {
        "ON" => Some(true),
        "OFF" => Some(false),
        _ => None,
    }
}

/// Formats the status of a legal hold as `ON` or `OFF`.
pub const fn hold_name(is_on: bool) -> &'static str {
    if is_on { "ON" } else { "OFF" }
}

/// Parses a boolean header, ignoring case. Returns `false` if the header is absent.
///
/// # Errors
/// `InvalidArgument`.
pub fn is_on(headers: &HeaderMap, name: &'static str) -> Result<bool, S3Error> {
    let Some(value) = headers.get(name) else {
        return Ok(false);
    };
    match value.as_bytes().to_ascii_lowercase().as_slice() {
        b"true" => Ok(true),
        b"false" => Ok(false),
        other => Err(S3Error::invalid_argument(
            format!("Invalid value for {name}"),
            name,
            String::from_utf8_lossy(other),
        )),
    }
}

/// Parses the retention and the legal hold for a new object from the `x-amz-object-lock-*` headers.
///
/// # Errors
/// `InvalidArgument`.
pub fn from_headers(headers: &HeaderMap, now_ms: u64) -> Result<Lock, S3Error> {
    let text = |name: &HeaderName| {
        let value = headers.get(name)?;
        Some(value.to_str().unwrap_or("\u{fffd}"))
    };
    let refused = |why: &'static str, name: &HeaderName| {
        S3Error::invalid_argument(why, name.as_str(), text(name).unwrap_or(""))
    };

    let retention = match (text(&MODE), text(&UNTIL)) {
        (None, None) => None,
        (Some(mode), Some(until)) => {
            let mode =
                parse_mode(mode).ok_or_else(|| refused("Unknown wormMode directive.", &MODE))?;
            let until_ms = parse_iso8601(until).ok_or_else(|| {
                refused(
                    "The retain until date must be provided in ISO 8601 format",
                    &UNTIL,
                )
            })?;
            check_future(until_ms, now_ms)?;
            Some(Retention { mode, until_ms })
        }
        (mode, _) => {
            let missing = if mode.is_none() { &MODE } else { &UNTIL };
            return Err(refused(
                "x-amz-object-lock-retain-until-date and x-amz-object-lock-mode must both be supplied",
                missing,
            ));
        }
    };

    let legal_hold =
        match text(&LEGAL_HOLD) {
            None => None,
            Some(status) => Some(parse_hold(status).ok_or_else(|| {
                refused("Legal Hold must be either of 'ON' or 'OFF'", &LEGAL_HOLD)
            })?),
        };
    Ok(Lock {
        retention,
        legal_hold,
    })
}

/// Refuses a retention that has already expired.
///
/// # Errors
/// `InvalidArgument`.
pub fn check_future(until_ms: u64, now_ms: u64) -> Result<(), S3Error> {
    match until_ms > now_ms {
        true => Ok(()),
        false => Err(S3Error::with_message(
            ErrorCode::InvalidArgument,
            "The retain until date must be in the future!",
        )),
    }
}

/// Adds an object's retention and legal hold to the headers of a GET or HEAD response.
pub fn write_headers(lock: &Lock, headers: &mut HeaderMap) {
    if let Some(retention) = &lock.retention {
        headers.insert(MODE, HeaderValue::from_static(mode_name(retention.mode)));
        put_header(headers, UNTIL, &iso8601(retention.until_ms));
    }
    if let Some(is_on) = lock.legal_hold {
        headers.insert(LEGAL_HOLD, HeaderValue::from_static(hold_name(is_on)));
    }
}

/// Applies a bucket's default retention period to a version created at `made_ms`, and returns the version's retention.
pub fn begin(default: &DefaultRetention, made_ms: u64) -> Retention {
    let until_ms = match default.period {
        RetentionPeriod::Days(days) => {
            made_ms.saturating_add(u64::from(days).saturating_mul(DAY_MS))
        }
        RetentionPeriod::Years(years) => years_after(made_ms, u64::from(years)),
    };
    Retention {
        mode: default.mode,
        until_ms,
    }
}

/// Returns the `AccessDenied` error for a protected version. As on S3, the message does not distinguish a legal hold from a
/// retention.
pub fn refuse_held(held: Held) -> S3Error {
    let why = match held {
        Held::Hold | Held::Retention(_) => "Access Denied because object protected by object lock.",
        Held::Snapshot(_) => "Access Denied because a snapshot holds this version.",
    };
    S3Error::access_denied(why)
}

/// Returns S3's error for a request that uses object lock in a bucket where it is not enabled.
pub fn refuse_unlocked_bucket() -> S3Error {
    S3Error::invalid_request("Bucket is missing Object Lock Configuration")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;

    fn read(lines: &[(&HeaderName, &str)]) -> Result<Lock, S3Error> {
        let mut headers = HeaderMap::new();
        for (name, value) in lines {
            headers.insert((*name).clone(), value.parse().unwrap());
        }
        from_headers(&headers, NOW_MS)
    }

    #[test]
    fn a_lock_comes_back_as_it_was_asked_for() {
        let asked = [
            (&MODE, "COMPLIANCE"),
            (&UNTIL, "2030-01-01T00:00:00.250Z"),
            (&LEGAL_HOLD, "OFF"),
        ];
        let lock = read(&asked).unwrap();
        let retention = lock.retention.unwrap();
        assert_eq!(retention.mode, Mode::Compliance);
        assert_eq!(retention.until_ms, 1_893_456_000_250);
        let mut told = HeaderMap::new();
        write_headers(&lock, &mut told);
        for (name, value) in asked {
            assert_eq!(told[name], value);
        }
        assert_eq!(read(&[]).unwrap(), Lock::default());
        let mut told = HeaderMap::new();
        write_headers(&Lock::default(), &mut told);
        assert!(told.is_empty());
    }

    #[test]
    fn half_a_lock_and_one_of_the_past_are_refused() {
        let until = (&UNTIL, "2030-01-01T00:00:00Z");
        for asked in [
            &[(&MODE, "COMPLIANCE")][..],
            &[until],
            &[(&MODE, "governance"), until],
            &[(&MODE, "GOVERNANCE"), (&UNTIL, "tomorrow")],
            &[(&MODE, "GOVERNANCE"), (&UNTIL, "2020-01-01T00:00:00Z")],
            &[(&LEGAL_HOLD, "on")],
        ] {
            let refused = read(asked).unwrap_err();
            assert_eq!(refused.code, ErrorCode::InvalidArgument, "{asked:?}");
        }
    }

    #[test]
    fn a_default_retention_begins_with_the_version() {
        let begun = |period| {
            let default = DefaultRetention {
                mode: Mode::Governance,
                period,
            };
            iso8601(begin(&default, 1_709_208_000_000).until_ms)
        };
        // The version is created on 29 February 2024. A one-year retention ends on 1 March, because 2025 has no 29 February, and
        // ending on the 28th would cut the year short.
        assert_eq!(begun(RetentionPeriod::Days(2)), "2024-03-02T12:00:00.000Z");
        assert_eq!(begun(RetentionPeriod::Years(1)), "2025-03-01T12:00:00.000Z");
        assert_eq!(begun(RetentionPeriod::Years(4)), "2028-02-29T12:00:00.000Z");
    }
}
