//! The time and the fields of a text line, as `tracing_subscriber` writes them.
//!
//! Every request logs a dozen fields, and the library formats and styles each name and value even if there are no colours. Here
//! they are copied. Colours, messages and errors are left to the library. It does not escape values written with `%`, so we do.

use core::fmt::NumBuffer;
use ringfort_s3::time::iso8601;
use std::error::Error;
use std::fmt::{self, Write as _};
use std::time::{Duration, UNIX_EPOCH};
use tracing::field::{Field, Visit};
use tracing_subscriber::field::{RecordFields, VisitOutput as _};
use tracing_subscriber::fmt::format::{DefaultVisitor, FormatFields, Writer};
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

/// Writes the time as `2026-11-23T10:00:00.000000Z`.
pub(super) struct Clock;

impl FormatTime for Clock {
    fn format_time(&self, writer: &mut Writer<'_>) -> fmt::Result {
        match UNIX_EPOCH.elapsed() {
            Ok(time) => write_time(writer, time),
            Err(_) => SystemTime.format_time(writer),
        }
    }
}

fn write_time(writer: &mut Writer<'_>, time: Duration) -> fmt::Result {
    let in_ms = iso8601(u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
    writer.write_str(in_ms.trim_end_matches('Z'))?;
    write!(writer, "{:03}Z", time.subsec_micros() % 1_000)
}

/// Writes fields as `name=value`, separated by spaces.
pub(super) struct Fields;

impl<'a> FormatFields<'a> for Fields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'a>, fields: R) -> fmt::Result {
        let mut line = Line {
            writer,
            is_empty: true,
            result: Ok(()),
        };
        fields.record(&mut line);
        line.result
    }
}

struct Line<'a> {
    writer: Writer<'a>,
    is_empty: bool,
    result: fmt::Result,
}

impl Line<'_> {
    fn push(&mut self, text: &str) {
        self.result = self.result.and_then(|()| self.writer.write_str(text));
    }

    fn push_name(&mut self, field: &Field) {
        if !std::mem::take(&mut self.is_empty) {
            self.push(" ");
        }
        self.push(field.name());
        self.push("=");
    }

    /// Lets the library write the field.
    fn delegate(&mut self, field: &Field, record: impl FnOnce(&mut DefaultVisitor<'_>)) {
        let mut visitor = DefaultVisitor::new(self.writer.by_ref(), self.is_empty);
        record(&mut visitor);
        self.result = self.result.and(visitor.finish());
        self.is_empty &= is_hidden(field);
    }
}

impl Visit for Line<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        // Without branches, the compiler checks many bytes at once.
        let is_plain = value.bytes().fold(true, |all, byte| {
            all & matches!(byte, b' '..=b'~') & (byte != b'"') & (byte != b'\\')
        });
        if self.writer.has_ansi_escapes() || is_special(field) || !is_plain {
            return self.delegate(field, |visitor| visitor.record_str(field, value));
        }
        self.push_name(field);
        self.push("\"");
        self.push(value);
        self.push("\"");
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        if self.writer.has_ansi_escapes() || is_special(field) {
            return self.record_debug(field, &value);
        }
        self.push_name(field);
        self.push(value.format_into(&mut NumBuffer::new()));
    }

    fn record_error(&mut self, field: &Field, value: &(dyn Error + 'static)) {
        self.delegate(field, |visitor| visitor.record_error(field, value));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if is_special(field) {
            return self.delegate(field, |visitor| visitor.record_debug(field, value));
        }
        if self.writer.has_ansi_escapes() {
            let escaped = fmt::from_fn(|out| write!(Escaped(out), "{value:?}"));
            return self.delegate(field, |visitor| visitor.record_debug(field, &escaped));
        }
        self.push_name(field);
        let mut escaped = Escaped(self.writer.by_ref());
        self.result = self.result.and_then(|()| write!(escaped, "{value:?}"));
    }
}

/// Escapes control characters. Otherwise an object's key could forge a line, steer a terminal, or make `grep` take the log for binary.
struct Escaped<W>(W);

impl<W: fmt::Write> fmt::Write for Escaped<W> {
    fn write_str(&mut self, mut text: &str) -> fmt::Result {
        while let Some((at, control)) = text.char_indices().find(|(_, it)| it.is_control()) {
            write!(self.0, "{}{}", &text[..at], control.escape_debug())?;
            text = &text[at + control.len_utf8()..];
        }
        self.0.write_str(text)
    }
}

/// Whether the library writes the field in another way than under its name.
fn is_special(field: &Field) -> bool {
    field.name() == "message" || field.name().starts_with("r#") || is_hidden(field)
}

/// The library omits the fields that say where a record of the `log` crate comes from.
fn is_hidden(field: &Field) -> bool {
    field.name().starts_with("log.")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use tracing_subscriber::fmt::format::DefaultFields;

    fn lines(
        fields: impl for<'a> FormatFields<'a> + Send + Sync + 'static,
        has_colours: bool,
        events: impl FnOnce(),
    ) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        let log = tracing_subscriber::fmt()
            .with_ansi(has_colours)
            .without_time()
            .fmt_fields(fields)
            .with_writer(file.reopen().unwrap())
            .finish();
        tracing::subscriber::with_default(log, events);
        std::io::read_to_string(file).unwrap()
    }

    fn log_every_character() {
        for character in ('\0'..='\u{ff}').chain(['\u{301}', '\u{2028}']) {
            let text = format!("a{character}b");
            let shown = text.replace(char::is_control, "");
            let error = std::io::Error::other(text.clone());
            let _span = tracing::info_span!("span", text).entered();
            tracing::info!(text, %shown, empty = "", count = 7, tls = true, "{text}");
            tracing::info!(log.line = 1, r#type = text, message = text);
            tracing::info!(error = &error as &(dyn Error + 'static), ?text);
        }
    }

    #[test]
    fn fields_are_written_as_the_library_writes_them() {
        for has_colours in [false, true] {
            let expected = lines(DefaultFields::new(), has_colours, log_every_character);
            assert!(expected.contains(r#""a\nb""#));
            assert_eq!(lines(Fields, has_colours, log_every_character), expected);
        }
    }

    #[test]
    fn a_key_cannot_forge_a_line() {
        let key = "ü\n INFO forged\0\x1b\u{9b}.";
        for has_colours in [false, true] {
            let line = lines(Fields, has_colours, || tracing::warn!(%key));
            let escaped = "ü\\n INFO forged\\0\\u{1b}\\u{9b}.\n";
            assert!(line.ends_with(escaped), "{line}");
        }
    }

    #[test]
    fn the_time_has_six_decimals() {
        let mut text = String::new();
        let time = Duration::new(1_795_428_000, 20_003_999);
        write_time(&mut Writer::new(&mut text), time).unwrap();
        assert_eq!(text, "2026-11-23T10:00:00.020003Z");
    }
}
