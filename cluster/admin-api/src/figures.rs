//! Figures as people read them: bytes, durations, times.

use std::time::Duration;
use time::UtcDateTime;

/// Reads a number of bytes with an optional unit, such as `500GB`, `1.5TiB` or `10Gi`. Parts of a byte are dropped.
pub fn parse_bytes(text: &str) -> Option<u64> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit = text[digits.len()..].to_ascii_uppercase();
    let unit = unit.strip_suffix('B').unwrap_or(&unit);
    let (letter, base) = unit
        .strip_suffix('I')
        .map_or((unit, 1000_u128), |it| (it, 1024));
    let letters = ["", "K", "M", "G", "T", "P"];
    let power = letters.iter().position(|it| *it == letter)?;
    let digits = digits.trim_end();
    let (whole, part) = match digits.split_once('.') {
        None => (digits, ""),
        // Without a unit, `1.500` may mean 1500.
        Some((whole, part)) if power > 0 && (1..=6).contains(&part.len()) => (whole, part),
        Some(_) => return None,
    };
    let whole: u64 = whole.parse().ok()?;
    let millionths: u128 = format!("{whole}{part:0<6}").parse().ok()?;
    let bytes = millionths.checked_mul(base.pow(u32::try_from(power).ok()?))? / 1_000_000;
    u64::try_from(bytes).ok()
}

/// Reads a span such as `500ms`, `1.5h` or `1d12h`. A bare number is seconds.
pub fn parse_span(text: &str) -> Option<Duration> {
    const UNITS_MS: [(&str, f64); 5] = [
        ("ms", 1.0),
        ("s", 1e3),
        ("m", 6e4),
        ("h", 3.6e6),
        ("d", 8.64e7),
    ];
    if let Ok(seconds) = text.parse() {
        return Duration::try_from_secs_f64(seconds).ok();
    }
    let (mut rest, mut total) = (text, Duration::ZERO);
    for (unit, unit_ms) in UNITS_MS {
        let Some(front) = rest.strip_suffix(unit) else {
            continue;
        };
        rest = front.trim_end_matches(|c| !matches!(c, 's' | 'm' | 'h' | 'd'));
        let number: f64 = front[rest.len()..].trim().parse().ok()?;
        total = total.checked_add(Duration::try_from_secs_f64(number * unit_ms / 1e3).ok()?)?;
    }
    (rest.is_empty() && !text.is_empty()).then_some(total)
}

/// Bytes as people read them: 1024-based, one digit.
pub fn bytes(count: u64) -> String {
    const UNITS: [&str; 6] = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    if count < 1024 {
        return format!("{count} B");
    }
    let mut tenths = u128::from(count) * 10 / 1024;
    let mut unit = 0;
    while tenths >= 10_240 && unit + 1 < UNITS.len() {
        tenths /= 1024;
        unit += 1;
    }
    format!("{}.{} {}", tenths / 10, tenths % 10, UNITS[unit])
}

/// A span as people read it.
pub fn span(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3_600 => format!("{}m {}s", seconds / 60, seconds % 60),
        3_600..86_400 => format!("{}h {}m", seconds / 3_600, seconds % 3_600 / 60),
        _ => format!("{}d {}h", seconds / 86_400, seconds % 86_400 / 3_600),
    }
}

/// A moment as people read it: UTC, to the second.
pub fn moment(ms: u64) -> String {
    let seconds = i64::try_from(ms / 1_000).unwrap_or(i64::MAX);
    let time = UtcDateTime::from_unix_timestamp(seconds).unwrap_or(UtcDateTime::MAX);
    let (hour, minute, second) = time.as_hms();
    format!("{}T{hour:02}:{minute:02}:{second:02}Z", time.date())
}

/// A name as one word of a shell command.
pub fn quoted(name: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:,@+=".contains(c);
    match !name.is_empty() && name.chars().all(is_plain) {
        true => name.to_owned(),
        false => format!("'{}'", name.replace('\'', r"'\''")),
    }
}

/// A number with its noun, in the singular or the plural.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_read_as_people_read_them() {
        assert_eq!(bytes(0), "0 B");
        assert_eq!(bytes(1_023), "1023 B");
        assert_eq!(bytes(1_536), "1.5 KiB");
        assert_eq!(bytes(5 << 40), "5.0 TiB");
        assert_eq!(bytes(u64::MAX), "15.9 EiB");
        assert_eq!(span(59), "59s");
        assert_eq!(span(3_725), "1h 2m");
        assert_eq!(span(90_061), "1d 1h");
    }

    #[test]
    fn sizes_and_spans_are_read_as_people_write_them() {
        assert_eq!(parse_bytes("1.5TB"), Some(1_500_000_000_000));
        assert_eq!(parse_bytes("10Gi"), Some(10 << 30));
        assert_eq!(parse_bytes(&bytes(1_536)), Some(1_536));
        assert_eq!(parse_bytes(&u64::MAX.to_string()), Some(u64::MAX));
        for bad in ["1.500", "1,5TB", "1.+5TB", "1.TB", "1.2.3GB", "16384Pi"] {
            assert_eq!(parse_bytes(bad), None, "{bad}");
        }
        for (text, ms) in [
            ("1d12h", 129_600_000),
            ("1h 2m", 3_720_000),
            ("1m0.5s250ms", 60_750),
        ] {
            assert_eq!(parse_span(text), Some(Duration::from_millis(ms)), "{text}");
        }
        for bad in ["", "1h30", "1h1h", "1m1d", "1d-1h", "dh", "1M", "infs"] {
            assert_eq!(parse_span(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_name_stays_one_word() {
        assert_eq!(quoted("n-3.example"), "n-3.example");
        assert_eq!(quoted(""), "''");
        assert_eq!(quoted("it's $(x)"), r"'it'\''s $(x)'");
    }

    #[test]
    fn moments_are_utc() {
        assert_eq!(moment(0), "1970-01-01T00:00:00Z");
        assert_eq!(moment(951_782_400_000), "2000-02-29T00:00:00Z");
        assert_eq!(moment(1_735_689_599_999), "2024-12-31T23:59:59Z");
    }
}
