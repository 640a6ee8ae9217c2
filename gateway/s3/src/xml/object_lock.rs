//! Reads and writes the XML for object lock: a bucket's configuration, a retention, a legal hold
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutObjectLockConfiguration.html>).

use super::OTHER_BYTES_MAX;
use super::malformed::{malformed, missing, number, required, unexpected, wrong_value};
use super::read::{ElementEvent, require_body, set_once, walk};
use super::write::Document;
use crate::error::{ErrorCode, S3Error};
use crate::object_lock::{hold_name, mode_name, parse_hold, parse_mode};
use crate::operation::not_implemented;
use crate::time::{iso8601, parse_iso8601};
use ringfort_ring::register::lock::{Mode, Retention};
use ringfort_types::locks::{BucketLock, DefaultRetention, RetentionPeriod};

/// S3's limits on the default retention period
/// (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/object-lock-managing.html>).
const DAYS_MAX: u32 = 36_500;
const YEARS_MAX: u32 = 100;

/// Reads the body of PutObjectLockConfiguration.
///
/// # Errors
/// `MissingRequestBodyError`, `MalformedXML`, `InvalidRetentionPeriod`.
pub fn read_configuration(document: &[u8]) -> Result<BucketLock, S3Error> {
    let mut enabled = None;
    let mut rule = None;
    let mut retention = None;
    let mut mode = None;
    let mut days = None;
    let mut years = None;
    read(document, "ObjectLockConfiguration", |step| match step {
        ElementEvent::Open(["Rule", "DefaultRetention", name @ "DefaultEventHold"]) => {
            Err(not_implemented(*name))
        }
        ElementEvent::Open(_) => Ok(()),
        ElementEvent::Close(["ObjectLockEnabled"], text) => set_once(&mut enabled, text),
        ElementEvent::Close(["Rule", "DefaultRetention", "Mode"], text) => {
            set_once(&mut mode, text)
        }
        ElementEvent::Close(["Rule", "DefaultRetention", "Days"], text) => {
            set_once(&mut days, text)
        }
        ElementEvent::Close(["Rule", "DefaultRetention", "Years"], text) => {
            set_once(&mut years, text)
        }
        ElementEvent::Close(["Rule", "DefaultRetention"], _) => set_once(&mut retention, ()),
        ElementEvent::Close(["Rule"], _) => set_once(&mut rule, ()),
        ElementEvent::Close(..) => Err(unexpected()),
    })?;

    let enabled = required("ObjectLockEnabled", enabled.as_deref())?;
    if enabled != "Enabled" {
        return Err(wrong_value("ObjectLockEnabled", enabled, "Enabled"));
    }
    if rule != retention {
        return Err(missing("Rule/DefaultRetention"));
    }
    if rule.is_none() {
        return Ok(BucketLock::default());
    }

    let mode = read_mode(mode)?;
    let period = match (days, years) {
        (Some(days), None) => RetentionPeriod::Days(read_count("Days", &days, DAYS_MAX)?),
        (None, Some(years)) => RetentionPeriod::Years(read_count("Years", &years, YEARS_MAX)?),
        _ => return Err(malformed("DefaultRetention needs either Days or Years")),
    };
    Ok(BucketLock {
        default: Some(DefaultRetention { mode, period }),
    })
}

/// Writes the response of GetObjectLockConfiguration.
pub fn write_configuration(lock: &BucketLock) -> String {
    let mut document = Document::new("ObjectLockConfiguration");
    document.text("ObjectLockEnabled", "Enabled");
    if let Some(default) = &lock.default {
        document.open("Rule");
        document.open("DefaultRetention");
        document.text("Mode", mode_name(default.mode));
        match default.period {
            RetentionPeriod::Days(days) => document.value("Days", days),
            RetentionPeriod::Years(years) => document.value("Years", years),
        }
        document.close("DefaultRetention");
        document.close("Rule");
    }
    document.finish()
}

/// Parses the body of PutObjectRetention. Returns `None` for an empty `Retention` element, which removes the retention.
///
/// # Errors
/// `MissingRequestBodyError`, `MalformedXML`.
pub fn read_retention(document: &[u8]) -> Result<Option<Retention>, S3Error> {
    let mut mode = None;
    let mut until = None;
    read(document, "Retention", |step| match step {
        ElementEvent::Open([name @ ("EventHold" | "EventHoldDuration")]) => {
            Err(not_implemented(*name))
        }
        ElementEvent::Open(_) => Ok(()),
        ElementEvent::Close(["Mode"], text) => set_once(&mut mode, text),
        ElementEvent::Close(["RetainUntilDate"], text) => set_once(&mut until, text),
        ElementEvent::Close(..) => Err(unexpected()),
    })?;
    if mode.is_none() && until.is_none() {
        return Ok(None);
    }
    let until = required("RetainUntilDate", until.as_deref())?;
    let no_time = || wrong_value("RetainUntilDate", until, "a time in ISO 8601");
    Ok(Some(Retention {
        mode: read_mode(mode)?,
        until_ms: parse_iso8601(until).ok_or_else(no_time)?,
    }))
}

/// Writes the response of GetObjectRetention.
pub fn write_retention(retention: &Retention) -> String {
    let mut document = Document::new("Retention");
    document.text("Mode", mode_name(retention.mode));
    // Keep the fraction of a second, so that the client reads back what it set.
    document.text("RetainUntilDate", &iso8601(retention.until_ms));
    document.finish()
}

/// Parses the body of PutObjectLegalHold, and returns whether the hold is on.
///
/// # Errors
/// `MissingRequestBodyError`, `MalformedXML`.
pub fn read_legal_hold(document: &[u8]) -> Result<bool, S3Error> {
    let mut status = None;
    read(document, "LegalHold", |step| match step {
        ElementEvent::Open(_) => Ok(()),
        ElementEvent::Close(["Status"], text) => set_once(&mut status, text),
        ElementEvent::Close(..) => Err(unexpected()),
    })?;
    let status = required("Status", status.as_deref())?;
    parse_hold(status).ok_or_else(|| wrong_value("Status", status, "ON or OFF"))
}

/// Writes the response of GetObjectLegalHold.
pub fn write_legal_hold(is_on: bool) -> String {
    let mut document = Document::new("LegalHold");
    document.text("Status", hold_name(is_on));
    document.finish()
}

fn read(
    document: &[u8],
    root: &str,
    visit: impl FnMut(ElementEvent<'_>) -> Result<(), S3Error>,
) -> Result<(), S3Error> {
    require_body(document)?;
    walk(document, OTHER_BYTES_MAX, root, visit)
}

fn read_mode(text: Option<String>) -> Result<Mode, S3Error> {
    let text = required("Mode", text.as_deref())?;
    parse_mode(text).ok_or_else(|| wrong_value("Mode", text, "GOVERNANCE or COMPLIANCE"))
}

fn read_count(element: &str, text: &str, most: u32) -> Result<u32, S3Error> {
    let count: i64 = number(element, text)?;
    let count = u32::try_from(count).ok();
    count
        .filter(|count| (1..=most).contains(count))
        .ok_or_else(|| {
            let code = ErrorCode::InvalidRetentionPeriod;
            S3Error::with_message(
                code,
                format!("{element} of the default retention must be from 1 to {most}."),
            )
        })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn configuration(inner: &str) -> Result<BucketLock, ErrorCode> {
        let document = format!("<ObjectLockConfiguration>{inner}</ObjectLockConfiguration>");
        read_configuration(document.as_bytes()).map_err(|error| error.code)
    }

    fn rule(inner: &str) -> Result<BucketLock, ErrorCode> {
        configuration(&format!(
            "<ObjectLockEnabled>Enabled</ObjectLockEnabled>\
             <Rule><DefaultRetention>{inner}</DefaultRetention></Rule>"
        ))
    }

    #[test]
    fn a_configuration_comes_back_as_it_was_set() {
        for period in [RetentionPeriod::Days(1), RetentionPeriod::Years(100)] {
            let default = DefaultRetention {
                mode: Mode::Governance,
                period,
            };
            let lock = BucketLock {
                default: Some(default),
            };
            let written = write_configuration(&lock);
            assert_eq!(read_configuration(written.as_bytes()).unwrap(), lock);
        }
        let without = write_configuration(&BucketLock::default());
        assert_eq!(
            read_configuration(without.as_bytes()).unwrap(),
            BucketLock::default()
        );
    }

    #[test]
    fn what_is_no_configuration_is_refused_by_its_own_code() {
        let (malformed, period) = (
            Err(ErrorCode::MalformedXML),
            Err(ErrorCode::InvalidRetentionPeriod),
        );
        assert_eq!(configuration(""), malformed);
        let disabled = "<ObjectLockEnabled>Disabled</ObjectLockEnabled>";
        assert_eq!(configuration(disabled), malformed);
        let empty_rule = "<ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule/>";
        assert_eq!(configuration(empty_rule), malformed);

        for inner in [
            "<Mode>GOVERNANCE</Mode>",
            "<Days>1</Days>",
            "<Mode>governance</Mode><Days>1</Days>",
            "<Mode>GOVERNANCE</Mode><Days>1</Days><Years>1</Years>",
            "<Mode>GOVERNANCE</Mode><Days>x</Days>",
        ] {
            assert_eq!(rule(inner), malformed, "{inner}");
        }

        for inner in [
            "<Days>0</Days>",
            "<Years>-1</Years>",
            "<Days>36501</Days>",
            "<Years>101</Years>",
            "<Days>4294967297</Days>",
        ] {
            assert_eq!(
                rule(&format!("<Mode>COMPLIANCE</Mode>{inner}")),
                period,
                "{inner}"
            );
        }
        assert_eq!(
            read_configuration(b"").unwrap_err().code,
            ErrorCode::MissingRequestBodyError
        );
    }

    #[test]
    fn a_retention_and_a_hold_come_back_as_they_were_set() {
        let retention = Retention {
            mode: Mode::Compliance,
            until_ms: 1_893_456_000_250,
        };
        let written = write_retention(&retention);
        assert_eq!(read_retention(written.as_bytes()).unwrap(), Some(retention));
        assert_eq!(read_retention(b"<Retention/>").unwrap(), None);
        for inner in [
            "<Mode>COMPLIANCE</Mode>",
            "<RetainUntilDate>2030-01-01T00:00:00Z</RetainUntilDate>",
            "<Mode>abc</Mode><RetainUntilDate>2030-01-01T00:00:00Z</RetainUntilDate>",
            "<Mode>COMPLIANCE</Mode><RetainUntilDate>2030</RetainUntilDate>",
        ] {
            let document = format!("<Retention>{inner}</Retention>");
            let refused = read_retention(document.as_bytes()).unwrap_err();
            assert_eq!(refused.code, ErrorCode::MalformedXML, "{inner}");
        }

        for is_on in [true, false] {
            let written = write_legal_hold(is_on);
            assert_eq!(read_legal_hold(written.as_bytes()).unwrap(), is_on);
        }
        for refused in [
            "<LegalHold/>",
            "<LegalHold><Status>abc</Status></LegalHold>",
        ] {
            assert!(read_legal_hold(refused.as_bytes()).is_err());
        }
    }
}
