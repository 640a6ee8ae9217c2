//! Values of conditions that are more than text.

use std::net::IpAddr;
use time::{Date, Month, Time};

/// An integer or a decimal number.
#[must_use]
pub fn number(text: &str) -> Option<f64> {
    let is_decimal = |c: char| c.is_ascii_digit() || matches!(c, '.' | '-' | '+');
    text.chars().all(is_decimal).then(|| text.parse().ok())?
}

/// A time in nanoseconds since 1970: W3C's forms of ISO 8601 from `2026-08` to `2026-08-15T07:30:00.5+01:00`, or seconds
/// since 1970. A date alone begins at midnight in UTC.
#[must_use]
pub fn date(text: &str) -> Option<i128> {
    const SECOND: i128 = 1_000_000_000;
    if let Ok(seconds) = text.parse::<i64>() {
        return Some(i128::from(seconds) * SECOND);
    }
    let (day, clock) = match text.split_once('T') {
        Some((day, clock)) => (day, Some(clock)),
        None => (text, None),
    };
    let mut fields = day.splitn(3, '-');
    let year = fields.next()?.parse().ok()?;
    let month = Month::try_from(fields.next()?.parse::<u8>().ok()?).ok()?;
    let day = fields.next().unwrap_or("01").parse().ok()?;
    let day = Date::from_calendar_date(year, month, day).ok()?;
    let Some(clock) = clock else {
        return Some(
            day.with_time(Time::MIDNIGHT)
                .assume_utc()
                .unix_timestamp_nanos(),
        );
    };
    let (clock, zone) = clock.split_at(clock.find(['Z', '+', '-'])?);
    let minutes_ahead = match zone.split_at(1) {
        ("Z", "") => 0,
        ("+", ahead) => minutes(ahead)?,
        (_, behind) => -minutes(behind)?,
    };
    let (clock, fraction) = clock.split_once('.').unwrap_or((clock, "0"));
    let seconds = match clock.get(5..) {
        Some("") => 0,
        Some(seconds) => seconds.strip_prefix(':')?.parse().ok()?,
        None => return None,
    };
    let nanoseconds: i128 = format!("{fraction:0<9}").get(..9)?.parse().ok()?;
    let midnight = day
        .with_time(Time::MIDNIGHT)
        .assume_utc()
        .unix_timestamp_nanos();
    let minutes = minutes(clock.get(..5)?)? - minutes_ahead;
    Some(midnight + (minutes * 60 + seconds) * SECOND + nanoseconds)
}

/// The minutes of `hh:mm`.
fn minutes(text: &str) -> Option<i128> {
    let (hours, minutes) = text.split_once(':')?;
    Some(hours.parse::<i128>().ok()? * 60 + minutes.parse::<i128>().ok()?)
}

/// Whether an address is in a range such as `203.0.113.0/24`. An address alone is a range of one.
#[must_use]
pub fn is_in_range(range: &str, address: &str) -> Option<bool> {
    let (first, prefix) = match range.split_once('/') {
        Some((first, prefix)) => (first, Some(prefix.parse::<u32>().ok()?)),
        None => (range, None),
    };
    let (first, address): (IpAddr, IpAddr) = (first.parse().ok()?, address.parse().ok()?);
    let (first, address, length) = match (first, address) {
        (IpAddr::V4(first), IpAddr::V4(address)) => (
            u128::from(first.to_bits()),
            u128::from(address.to_bits()),
            32,
        ),
        (IpAddr::V6(first), IpAddr::V6(address)) => (first.to_bits(), address.to_bits(), 128),
        _ => return Some(false),
    };
    let host_bits = u32::checked_sub(length, prefix.unwrap_or(length))?;
    let network = |address: u128| address.checked_shr(host_bits).unwrap_or(0);
    Some(network(first) == network(address))
}
