//! Parses and formats the time at which a client says that it signed a request.

use http::{HeaderMap, HeaderName, HeaderValue};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use time::{Date, Month, OffsetDateTime, Time};

pub(super) const AMZ_DATE: HeaderName = HeaderName::from_static("x-amz-date");

/// A request's signing time, both in seconds and as the text that the signature covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RequestTime {
    unix_s: i64,
    basic: String,
}

impl RequestTime {
    /// Reads `YYYYMMDDTHHMMSSZ`.
    pub(super) fn parse_basic(text: &str) -> Option<Self> {
        let bytes = text.as_bytes();
        if bytes.len() != 16 || bytes[8] != b'T' || bytes[15] != b'Z' {
            return None;
        }
        let number = |from: usize, to: usize| {
            bytes[from..to].iter().try_fold(0u16, |n, b| {
                b.is_ascii_digit().then(|| n * 10 + u16::from(b - b'0'))
            })
        };
        let small = |from: usize| u8::try_from(number(from, from + 2)?).ok();
        let month = Month::try_from(small(4)?).ok()?;
        let date = Date::from_calendar_date(i32::from(number(0, 4)?), month, small(6)?).ok()?;
        let time = Time::from_hms(small(9)?, small(11)?, small(13)?).ok()?;
        Some(Self {
            unix_s: date.with_time(time).assume_utc().unix_timestamp(),
            basic: text.to_owned(),
        })
    }

    /// Reads the signing time from `x-amz-date`, or from `Date` if that is absent. This is for requests with an `Authorization`
    /// header.
    pub(super) fn from_headers(headers: &HeaderMap) -> Option<Self> {
        let mut amz_dates = headers.get_all(AMZ_DATE).iter();
        if let Some(value) = amz_dates.next() {
            if amz_dates.next().is_some() {
                return None;
            }
            return Self::parse_basic(value.to_str().ok()?);
        }
        let text = headers
            .get(http::header::DATE)
            .map(HeaderValue::to_str)?
            .ok()?;
        Self::parse_date(text)
    }

    /// Parses a `Date` header. Also accepts `+0000` and `-0000` for `GMT`, because s3cmd and botocore write the time zone as a
    /// number.
    pub(super) fn parse_date(text: &str) -> Option<Self> {
        Self::parse_basic(text).or_else(|| {
            let text = text.replace("+0000", "GMT").replace("-0000", "GMT");
            let moment = httpdate::parse_http_date(&text).ok()?;
            Some(Self::from_system_time(moment))
        })
    }

    /// Converts a system time, formatting its text as `YYYYMMDDTHHMMSSZ`.
    fn from_system_time(moment: SystemTime) -> Self {
        let moment = OffsetDateTime::from(moment);
        Self {
            unix_s: moment.unix_timestamp(),
            basic: format!(
                "{:04}{:02}{:02}T{:02}{:02}{:02}Z",
                moment.year(),
                u8::from(moment.month()),
                moment.day(),
                moment.hour(),
                moment.minute(),
                moment.second()
            ),
        }
    }

    /// Returns the time in seconds since 1970. It is negative for earlier times.
    pub(super) const fn unix_s(&self) -> i64 {
        self.unix_s
    }

    /// Returns the time as the signature covers it: `YYYYMMDDTHHMMSSZ`.
    pub(super) fn basic(&self) -> &str {
        &self.basic
    }

    /// Returns the date as it appears in a credential scope: `YYYYMMDD`.
    pub(super) fn day(&self) -> &str {
        self.basic.get(..8).unwrap_or_default()
    }

    /// Converts to a system time, for deriving the day's signing key. Times before 1970 become 1970.
    pub(super) fn to_system_time(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(u64::try_from(self.unix_s).unwrap_or(0))
    }
}

/// Formats seconds since 1970 for error documents, as in `2013-05-24T00:00:00Z`.
pub(super) fn extended(unix_s: i64) -> String {
    OffsetDateTime::from_unix_timestamp(unix_s).map_or_else(
        |_| unix_s.to_string(),
        |t| {
            format!(
                "{:04}-{:02}-{:02}T{:02}:{:02}:{:02}Z",
                t.year(),
                u8::from(t.month()),
                t.day(),
                t.hour(),
                t.minute(),
                t.second()
            )
        },
    )
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_date_may_have_a_numeric_zone() {
        for zone in ["GMT", "+0000", "-0000"] {
            let time = RequestTime::parse_date(&format!("Fri, 24 May 2013 00:00:00 {zone}"));
            assert_eq!(time.map(|time| time.unix_s()), Some(1_369_353_600));
        }
    }

    #[test]
    fn the_basic_form_is_read_strictly() {
        let time = RequestTime::parse_basic("20130524T000000Z").unwrap();
        assert_eq!((time.unix_s(), time.day()), (1_369_353_600, "20130524"));
        assert_eq!(RequestTime::from_system_time(time.to_system_time()), time);
        assert_eq!(extended(time.unix_s()), "2013-05-24T00:00:00Z");
        for bad in [
            "",
            "20130524",
            "20130524T000000",
            "20131324T000000Z",
            "20130532T000000Z",
            "20130524T240000Z",
            "2013052+T000000Z",
            "20130524t000000Z",
            "2013-05-24T00:00",
            "\u{e9}0130524T00000Z",
        ] {
            assert_eq!(RequestTime::parse_basic(bad), None, "{bad}");
        }
    }

    #[test]
    fn the_amz_date_outranks_the_date_and_stands_once() {
        let mut headers = HeaderMap::new();
        headers.insert("date", "Fri, 24 May 2013 00:00:00 GMT".parse().unwrap());
        assert_eq!(
            RequestTime::from_headers(&headers).unwrap().basic(),
            "20130524T000000Z"
        );
        headers.append("x-amz-date", "20130525T000000Z".parse().unwrap());
        assert_eq!(
            RequestTime::from_headers(&headers).unwrap().day(),
            "20130525"
        );
        headers.append("x-amz-date", "20130525T000000Z".parse().unwrap());
        assert_eq!(RequestTime::from_headers(&headers), None);
    }
}
