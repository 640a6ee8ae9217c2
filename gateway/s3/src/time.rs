//! Milliseconds since 1970 as S3 writes and reads them: ISO 8601 in XML, RFC 1123 in headers, `x-amz-date` in requests.
//!
//! Pure arithmetic, for years 1970 to 9999; a later instant is written as the last of them.

use std::time::{Duration, UNIX_EPOCH};

const MS_PER_DAY: u64 = 86_400_000;
/// 9999-12-31T23:59:59.999Z.
const LAST_MS: u64 = 253_402_300_799_999;

/// An instant as UTC calendar fields.
#[derive(Clone, Copy)]
struct Civil {
    year: u64,
    month: u64,
    day: u64,
    hour: u64,
    minute: u64,
    second: u64,
    millisecond: u64,
}

impl Civil {
    fn of(time_ms: u64) -> Self {
        let time_ms = time_ms.min(LAST_MS);
        let (days, in_day_ms) = (time_ms / MS_PER_DAY, time_ms % MS_PER_DAY);
        let (year, month, day) = date_of(days);
        Self {
            year,
            month,
            day,
            hour: in_day_ms / 3_600_000,
            minute: in_day_ms / 60_000 % 60,
            second: in_day_ms / 1_000 % 60,
            millisecond: in_day_ms % 1_000,
        }
    }
}

/// Year, month and day, that many days after 1 January 1970.
///
/// Years are counted from March, so that a leap day is the last day of its year, of its four years and of its four centuries.
const fn date_of(days: u64) -> (u64, u64, u64) {
    const DAYS_FROM_MARCH_0_TO_1970: u64 = 719_468;
    const DAYS_PER_400_YEARS: u64 = 146_097;
    const DAYS_PER_4_YEARS: u64 = 1_461;
    // From March on, the lengths 31, 30, 31, 30, 31 repeat.
    const DAYS_PER_5_MONTHS: u64 = 153;
    let quarters = 4 * (days + DAYS_FROM_MARCH_0_TO_1970) + 3;
    let (century, day) = (
        quarters / DAYS_PER_400_YEARS,
        quarters % DAYS_PER_400_YEARS / 4,
    );
    let quarters = 4 * day + 3;
    let (year, day) = (quarters / DAYS_PER_4_YEARS, quarters % DAYS_PER_4_YEARS / 4);
    let fifths = 5 * day + 2;
    let (month, day) = (fifths / DAYS_PER_5_MONTHS, fifths % DAYS_PER_5_MONTHS / 5);
    let from_january = month + 2;
    (
        100 * century + year + from_january / 12,
        from_january % 12 + 1,
        day + 1,
    )
}

const fn is_leap(year: u64) -> bool {
    year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400))
}

/// Days before the first of January of the year, counted from the year 1.
const fn days_before_year(year: u64) -> u64 {
    let past = year - 1;
    past * 365 + past / 4 - past / 100 + past / 400
}

const fn days_of_years(from_year: u64, years: u64) -> u64 {
    days_before_year(from_year + years) - days_before_year(from_year)
}

const fn days_of_month(year: u64, month: u64) -> u64 {
    match month {
        2 if is_leap(year) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// The same day and time, that many years later; 29 February becomes 1 March outside leap years.
#[must_use]
pub fn years_after(time_ms: u64, years: u64) -> u64 {
    let t = Civil::of(time_ms);
    let at = |month, day| instant(t.year + years, month, day, [t.hour, t.minute, t.second]);
    let whole_ms = at(t.month, t.day).or_else(|| at(3, 1));
    whole_ms.map_or(LAST_MS, |whole_ms| whole_ms + t.millisecond)
}

/// `2026-11-23T10:00:00.000Z`, as S3 writes times in XML.
#[must_use]
pub fn iso8601(time_ms: u64) -> String {
    let mut text = String::new();
    push_iso8601(&mut text, time_ms);
    text
}

/// Appends [`iso8601`]. A listing has a thousand of these, and `write!` takes several times as long.
pub fn push_iso8601(text: &mut String, time_ms: u64) {
    let t = Civil::of(time_ms);
    let mut bytes = *b"0000-00-00T00:00:00.000Z";
    let mut fill = |places: std::ops::Range<usize>, mut number: u64| {
        for digit in bytes[places].iter_mut().rev() {
            *digit = b'0' + (number % 10) as u8;
            number /= 10;
        }
    };
    fill(0..4, t.year);
    fill(5..7, t.month);
    fill(8..10, t.day);
    fill(11..13, t.hour);
    fill(14..16, t.minute);
    fill(17..19, t.second);
    fill(20..23, t.millisecond);
    text.push_str(std::str::from_utf8(&bytes).unwrap_or_default());
}

/// `Mon, 23 Nov 2026 10:00:00 GMT`, as HTTP writes times in headers.
#[must_use]
pub fn http_date(time_ms: u64) -> String {
    httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_millis(time_ms.min(LAST_MS)))
}

/// `20261123T100000Z`, the form of `x-amz-date`.
#[must_use]
pub fn amz_date(time_ms: u64) -> String {
    let t = Civil::of(time_ms);
    format!(
        "{:04}{:02}{:02}T{:02}{:02}{:02}Z",
        t.year, t.month, t.day, t.hour, t.minute, t.second
    )
}

/// Reads any of HTTP's three date forms (RFC 9110, 5.6.7). `None` for anything else, and for times before 1970.
#[must_use]
pub fn parse_http_date(text: &str) -> Option<u64> {
    let since: Duration = httpdate::parse_http_date(text.trim())
        .ok()?
        .duration_since(UNIX_EPOCH)
        .ok()?;
    u64::try_from(since.as_millis()).ok()
}

/// Reads `20261123T100000Z`, and no other form.
#[must_use]
pub fn parse_amz_date(text: &str) -> Option<u64> {
    let bytes = text.as_bytes();
    if bytes.len() != 16 || bytes[8] != b'T' || bytes[15] != b'Z' {
        return None;
    }
    instant(
        digits(&bytes[0..4])?,
        digits(&bytes[4..6])?,
        digits(&bytes[6..8])?,
        [
            digits(&bytes[9..11])?,
            digits(&bytes[11..13])?,
            digits(&bytes[13..15])?,
        ],
    )
}

/// Reads `2026-11-23T10:00:00Z`, with or without a fraction of a second (at most nine digits; ms are kept). An offset may take
/// the place of `Z`. A time without a zone is in UTC.
#[must_use]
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
            let kept = &rest[..rest.len().min(3)];
            digits(kept)? * [1, 100, 10, 1][kept.len()]
        }
        _ => return None,
    };
    to_utc(whole_ms + fraction_ms, zone).filter(|time_ms| *time_ms <= LAST_MS)
}

/// Converts a local time by its zone: none, `Z`, `+03`, `+0300` or `+03:00`.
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
    let is_real = (1970..=9999).contains(&year)
        && (1..=12).contains(&month)
        && (1..=days_of_month(year, month)).contains(&day)
        && hour < 24
        && minute < 60
        && second < 60;
    if !is_real {
        return None;
    }
    let days = days_of_years(1970, year - 1970)
        + (1..month).map(|m| days_of_month(year, m)).sum::<u64>()
        + day
        - 1;
    Some(days * MS_PER_DAY + ((hour * 60 + minute) * 60 + second) * 1_000)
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
    fn only_the_basic_form_is_an_amz_date() {
        assert_eq!(parse_amz_date("20261123T100000Z"), Some(1_795_428_000_000));
        for text in [
            "",
            "20261123T100000",
            "2026-11-23T10:00:00Z",
            "20261323T100000Z",
            "20260230T100000Z",
            "20261123T240000Z",
            "20261123T106000Z",
            "20261123T100060Z",
            "2026112+T100000Z",
            "19691231T235959Z",
            "20261123t100000Z",
            "2026112\u{e9}100000Z",
        ] {
            assert_eq!(parse_amz_date(text), None, "{text}");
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
            proptest::prop_assert_eq!(parse_amz_date(&amz_date(ms)), Some(ms / 1000 * 1000));
            proptest::prop_assert_eq!(parse_http_date(&http_date(ms)), Some(ms / 1000 * 1000));
        }

        #[test]
        fn no_text_panics(text in ".{0,40}") {
            let _ = (parse_iso8601(&text), parse_amz_date(&text), parse_http_date(&text));
        }
    }

    #[test]
    fn every_day_has_its_date() {
        let mut days = 0;
        for year in 1970..=9999 {
            for month in 1..=12 {
                for day in 1..=days_of_month(year, month) {
                    assert_eq!(date_of(days), (year, month, day));
                    days += 1;
                }
            }
        }
    }
}
