//! Converts between milliseconds since 1970 and S3's time formats: ISO 8601 in XML, RFC 1123 in headers, and `x-amz-date`.
//!
//! The years 1970 to 9999 are supported. A later time is written as the end of 9999.

use std::time::{Duration, UNIX_EPOCH};
use time::{Date, Month, UtcDateTime};

/// The latest supported time, 9999-12-31T23:59:59.999Z, in milliseconds since 1970.
const LAST_MS: u64 = 253_402_300_799_999;

fn calendar(time_ms: u64) -> UtcDateTime {
    UtcDateTime::UNIX_EPOCH + Duration::from_millis(time_ms.min(LAST_MS))
}

/// Adds calendar years to a time. 29 February becomes 1 March if the resulting year is not a leap year.
pub fn years_after(time_ms: u64, years: u64) -> u64 {
    let start = calendar(time_ms);
    let year = start
        .year()
        .saturating_add(years.try_into().unwrap_or(i32::MAX));
    let date = start
        .date()
        .replace_year(year)
        .or_else(|_| Date::from_calendar_date(year, Month::March, 1));
    date.ok()
        .and_then(|date| to_ms(start.replace_date(date)))
        .unwrap_or(LAST_MS)
}

/// Formats a time for XML, as in `2026-11-23T10:00:00.000Z`.
pub fn iso8601(time_ms: u64) -> String {
    let mut text = String::new();
    push_iso8601(&mut text, time_ms);
    text
}

/// Appends a time in the format of [`iso8601`]. The digits are filled in by hand, because one listing can contain a thousand
/// timestamps, and `write!` is several times slower.
pub fn push_iso8601(text: &mut String, time_ms: u64) {
    let t = calendar(time_ms);
    let mut bytes = *b"0000-00-00T00:00:00.000Z";
    let mut fill = |places: std::ops::Range<usize>, mut number: u32| {
        for digit in bytes[places].iter_mut().rev() {
            *digit = b'0' + (number % 10) as u8;
            number /= 10;
        }
    };
    let (year, month, day) = t.to_calendar_date();
    fill(0..4, year.unsigned_abs());
    fill(5..7, u8::from(month).into());
    fill(8..10, day.into());
    fill(11..13, t.hour().into());
    fill(14..16, t.minute().into());
    fill(17..19, t.second().into());
    fill(20..23, t.millisecond().into());
    text.push_str(std::str::from_utf8(&bytes).unwrap_or_default());
}

/// Formats a time for HTTP headers, as in `Mon, 23 Nov 2026 10:00:00 GMT`.
pub fn http_date(time_ms: u64) -> String {
    httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_millis(time_ms.min(LAST_MS)))
}

/// Formats a time for `x-amz-date`, as in `20261123T100000Z`.
pub fn amz_date(time_ms: u64) -> String {
    let t = calendar(time_ms);
    format!(
        "{:04}{:02}{:02}T{:02}{:02}{:02}Z",
        t.year(),
        u8::from(t.month()),
        t.day(),
        t.hour(),
        t.minute(),
        t.second()
    )
}

/// Reads any of HTTP's three date forms (RFC 9110, 5.6.7). `None` for anything else, and for times before 1970.
pub fn parse_http_date(text: &str) -> Option<u64> {
    let since: Duration = httpdate::parse_http_date(text.trim())
        .ok()?
        .duration_since(UNIX_EPOCH)
        .ok()?;
    u64::try_from(since.as_millis()).ok()
}

/// Parses a time such as `2026-11-23T10:00:00Z` into milliseconds since 1970. The seconds may have up to nine decimal places, of
/// which three are kept. An offset may take the place of `Z`, and a time without a zone is in UTC.
pub fn parse_iso8601(text: &str) -> Option<u64> {
    let (whole, rest) = text.as_bytes().split_at_checked(19)?;
    let zone_at = rest.iter().position(|byte| b"Z+-".contains(byte));
    let (fraction, zone) = rest.split_at(zone_at.unwrap_or(rest.len()));
    if [whole[4], whole[7], whole[10], whole[13], whole[16]] != *b"--T::" {
        return None;
    }

    let whole_ms = instant(
        digits(&whole[0..4])?,
        digits(&whole[5..7])?,
        digits(&whole[8..10])?,
        [
            digits(&whole[11..13])?,
            digits(&whole[14..16])?,
            digits(&whole[17..19])?,
        ],
    )?;

    let fraction_ms = match fraction {
        [] => 0,
        [b'.', rest @ ..] if (1..=9).contains(&rest.len()) => {
            digits(rest)?;
            let mut milliseconds = *b"000";
            let kept = rest.len().min(milliseconds.len());
            milliseconds[..kept].copy_from_slice(&rest[..kept]);
            digits(&milliseconds)?
        }
        _ => return None,
    };
    to_utc(whole_ms + fraction_ms, zone).filter(|time_ms| *time_ms <= LAST_MS)
}

/// Converts a local time to UTC. `zone` is empty, `Z`, or an offset such as `+03`, `+0300` or `+03:00`.
fn to_utc(local_ms: u64, zone: &[u8]) -> Option<u64> {
    let (sign, hours, minutes) = match *zone {
        [] | [b'Z'] => return Some(local_ms),
        [sign, h1, h2] => (sign, [h1, h2], *b"00"),
        [sign, h1, h2, m1, m2] | [sign, h1, h2, b':', m1, m2] => (sign, [h1, h2], [m1, m2]),
        _ => return None,
    };
    let offset_ms = instant(1970, 1, 1, [digits(&hours)?, digits(&minutes)?, 0])?;
    match sign {
        b'+' => local_ms.checked_sub(offset_ms),
        b'-' => Some(local_ms + offset_ms),
        _ => None,
    }
}

fn digits(bytes: &[u8]) -> Option<u64> {
    bytes.iter().try_fold(0_u64, |value, b| {
        b.is_ascii_digit().then(|| value * 10 + u64::from(b - b'0'))
    })
}

fn instant(year: u64, month: u64, day: u64, [hour, minute, second]: [u64; 3]) -> Option<u64> {
    let byte = |number: u64| u8::try_from(number).ok();
    let month = Month::try_from(byte(month)?).ok()?;
    let date = Date::from_calendar_date(year.try_into().ok()?, month, byte(day)?).ok()?;
    to_ms(
        date.with_hms(byte(hour)?, byte(minute)?, byte(second)?)
            .ok()?
            .as_utc(),
    )
}

/// Converts to milliseconds since 1970. Returns `None` for an earlier time.
fn to_ms(time: UtcDateTime) -> Option<u64> {
    let seconds = u64::try_from(time.unix_timestamp()).ok()?;
    Some(seconds * 1_000 + u64::from(time.millisecond()))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn known_instants_are_written_in_each_form() {
        for (ms, iso, http, amz) in [
            (
                0,
                "1970-01-01T00:00:00.000Z",
                "Thu, 01 Jan 1970 00:00:00 GMT",
                "19700101T000000Z",
            ),
            (
                951_782_399_999,
                "2000-02-28T23:59:59.999Z",
                "Mon, 28 Feb 2000 23:59:59 GMT",
                "20000228T235959Z",
            ),
            (
                951_868_799_000,
                "2000-02-29T23:59:59.000Z",
                "Tue, 29 Feb 2000 23:59:59 GMT",
                "20000229T235959Z",
            ),
            (
                1_795_428_000_000,
                "2026-11-23T10:00:00.000Z",
                "Mon, 23 Nov 2026 10:00:00 GMT",
                "20261123T100000Z",
            ),
            (
                4_107_542_400_000,
                "2100-03-01T00:00:00.000Z",
                "Mon, 01 Mar 2100 00:00:00 GMT",
                "21000301T000000Z",
            ),
            (
                LAST_MS,
                "9999-12-31T23:59:59.999Z",
                "Fri, 31 Dec 9999 23:59:59 GMT",
                "99991231T235959Z",
            ),
            (
                u64::MAX,
                "9999-12-31T23:59:59.999Z",
                "Fri, 31 Dec 9999 23:59:59 GMT",
                "99991231T235959Z",
            ),
        ] {
            assert_eq!(
                (iso8601(ms), http_date(ms), amz_date(ms)),
                (iso.into(), http.into(), amz.into())
            );
        }
    }

    #[test]
    fn every_http_form_is_read() {
        for text in [
            "Sun, 06 Nov 1994 08:49:37 GMT",
            "Sunday, 06-Nov-94 08:49:37 GMT",
            "Sun Nov  6 08:49:37 1994",
        ] {
            assert_eq!(parse_http_date(text), Some(784_111_777_000), "{text}");
        }
        for text in [
            "",
            "yesterday",
            "Sun, 06 Nov 1969 08:49:37 GMT",
            "Sun, 31 Feb 2020 08:49:37 GMT",
            "1994",
        ] {
            assert_eq!(parse_http_date(text), None, "{text}");
        }
    }

    #[test]
    fn iso_dates_are_read_with_and_without_a_fraction() {
        assert_eq!(
            parse_iso8601("2026-11-23T10:00:00Z"),
            Some(1_795_428_000_000)
        );
        assert_eq!(
            parse_iso8601("2026-11-23T10:00:00.5Z"),
            Some(1_795_428_000_500)
        );
        assert_eq!(
            parse_iso8601("2026-11-23T10:00:00.123456Z"),
            Some(1_795_428_000_123)
        );

        for text in [
            "2026-11-23",
            "2026-11-23T10:00:00.Z",
            "2026-11-23T10:00:00+24:00",
            "2026-11-23T10:00:00+3",
            "2026-11-23T10:00:00Z03",
            "1970-01-01T00:00:00+01:00",
            "9999-12-31T23:59:59-01:00",
            "Z",
            "\u{e9}Z",
        ] {
            assert_eq!(parse_iso8601(text), None, "{text}");
        }
    }

    #[test]
    fn offsets_are_converted_to_utc() {
        for time in [
            "10:00:00",
            "10:00:00+00:00",
            "07:00:00.000-03:00",
            "15:30:00+0530",
            "12:00:00+02",
        ] {
            assert_eq!(
                parse_iso8601(&format!("2026-11-23T{time}")),
                Some(1_795_428_000_000),
                "{time}"
            );
        }
    }

    proptest::proptest! {
        #[test]
        fn what_is_written_is_read_back(ms in 0..=LAST_MS) {
            proptest::prop_assert_eq!(parse_iso8601(&iso8601(ms)), Some(ms));
            proptest::prop_assert_eq!(parse_http_date(&http_date(ms)), Some(ms / 1000 * 1000));
        }

        #[test]
        fn no_text_panics(text in ".{0,40}") {
            let _ = (parse_iso8601(&text), parse_http_date(&text));
        }
    }
}
