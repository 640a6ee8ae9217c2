//! JSON that knows where each value begins, so that a message can say where a policy is wrong.

/// Deeper than any real policy: a deeper document only serves to exhaust the stack.
const DEPTH_MAX: usize = 16;

/// What is wrong with a policy, and where.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column}: {message}")]
pub struct PolicyError {
    /// Counted from 1.
    pub line: usize,
    /// In characters, counted from 1.
    pub column: usize,
    /// What is wrong there.
    pub message: String,
}

/// A fault in a document, located by byte offset.
#[derive(Debug)]
pub(crate) struct Wrong {
    pub(crate) at: usize,
    pub(crate) message: String,
}

impl Wrong {
    pub(crate) fn new(at: usize, message: impl Into<String>) -> Self {
        Self {
            at,
            message: message.into(),
        }
    }

    pub(crate) fn in_text(self, text: &str) -> PolicyError {
        let before = &text[..text.floor_char_boundary(self.at)];
        let line_begins = before.rfind('\n').map_or(0, |end| end + 1);
        PolicyError {
            line: before.matches('\n').count() + 1,
            column: before[line_begins..].chars().count() + 1,
            message: self.message,
        }
    }
}

/// A value, and the byte where it begins.
#[derive(Debug)]
pub(crate) struct Value {
    pub(crate) at: usize,
    pub(crate) data: Data,
}

#[derive(Debug)]
pub(crate) enum Data {
    Null,
    Bool(bool),
    /// As it was written.
    Number(String),
    Text(String),
    List(Vec<Value>),
    /// Each name once, in order.
    Object(Vec<Member>),
}

#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) at: usize,
    pub(crate) name: String,
    pub(crate) value: Value,
}

/// Reads a document.
pub(crate) fn parse(text: &str) -> Result<Value, Wrong> {
    if text.starts_with('\u{feff}') {
        return Err(Wrong::new(
            0,
            "the policy begins with a byte order mark: save it as UTF-8 without one",
        ));
    }
    let mut reader = Reader { text, at: 0 };
    reader.skip_space();
    if reader.peek() != Some(b'{') {
        return Err(Wrong::new(reader.at, "a policy must begin with '{'"));
    }
    let value = reader.value(0)?;
    reader.skip_space();
    match reader.peek() {
        None => Ok(value),
        Some(_) => Err(Wrong::new(
            reader.at,
            "unexpected text after the end of the policy",
        )),
    }
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
}

impl Reader<'_> {
    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    fn skip_space(&mut self) {
        while matches!(self.peek(), Some(b' ' | b'\t' | b'\r' | b'\n')) {
            self.at += 1;
        }
    }

    fn take(&mut self, byte: u8) -> bool {
        let is_there = self.peek() == Some(byte);
        self.at += usize::from(is_there);
        is_there
    }

    fn wrong<T>(&self, message: &str) -> Result<T, Wrong> {
        let message = match self.peek() {
            None => format!("unexpected end of the policy; {message}"),
            Some(_) => message.to_owned(),
        };
        Err(Wrong::new(self.at, message))
    }

    fn value(&mut self, depth: usize) -> Result<Value, Wrong> {
        if depth == DEPTH_MAX {
            return self.wrong("the policy is nested too deeply");
        }
        let at = self.at;
        let data = match self.peek() {
            Some(b'{') => self.object(depth)?,
            Some(b'[') => self.list(depth)?,
            Some(b'"') => Data::Text(self.string()?),
            Some(b'-' | b'0'..=b'9') => self.number()?,
            _ => self.word()?,
        };
        Ok(Value { at, data })
    }

    fn object(&mut self, depth: usize) -> Result<Data, Wrong> {
        self.at += 1;
        let mut members: Vec<Member> = Vec::new();
        self.skip_space();
        if self.take(b'}') {
            return Ok(Data::Object(members));
        }
        loop {
            self.skip_space();
            let at = self.at;
            if self.peek() != Some(b'"') {
                return self.wrong("expected a quoted name");
            }
            let name = self.string()?;
            if members.iter().any(|member| member.name == name) {
                return Err(Wrong::new(at, format!("{name:?} appears twice")));
            }
            self.skip_space();
            if !self.take(b':') {
                return self.wrong("expected ':'");
            }
            self.skip_space();
            let value = self.value(depth + 1)?;
            members.push(Member { at, name, value });
            self.skip_space();
            if self.take(b'}') {
                return Ok(Data::Object(members));
            }
            if !self.take(b',') {
                return self.wrong("expected ',' or '}'");
            }
        }
    }

    fn list(&mut self, depth: usize) -> Result<Data, Wrong> {
        self.at += 1;
        let mut values = Vec::new();
        self.skip_space();
        if self.take(b']') {
            return Ok(Data::List(values));
        }
        loop {
            self.skip_space();
            values.push(self.value(depth + 1)?);
            self.skip_space();
            if self.take(b']') {
                return Ok(Data::List(values));
            }
            if !self.take(b',') {
                return self.wrong("expected ',' or ']'");
            }
        }
    }

    fn string(&mut self) -> Result<String, Wrong> {
        self.at += 1;
        let mut read = String::new();
        loop {
            let rest = &self.text[self.at..];
            let plain = rest.find(|c: char| matches!(c, '"' | '\\') || c < ' ');
            let Some(plain) = plain else {
                self.at = self.text.len();
                return self.wrong("expected '\"'");
            };
            read.push_str(&rest[..plain]);
            self.at += plain;
            if self.take(b'"') {
                return Ok(read);
            }
            if !self.take(b'\\') {
                return self.wrong("control characters in a string must be escaped");
            }
            read.push(self.escaped()?);
        }
    }

    fn escaped(&mut self) -> Result<char, Wrong> {
        let at = self.at - 1;
        let byte = self.peek();
        self.at += 1;
        Ok(match byte {
            Some(b'"') => '"',
            Some(b'\\') => '\\',
            Some(b'/') => '/',
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            Some(b'u') => {
                let unit = self.unit();
                let second = match unit {
                    Some(0xd800..0xdc00) if self.text[self.at..].starts_with("\\u") => {
                        self.at += 2;
                        self.unit()
                    }
                    _ => None,
                };
                let units = unit.into_iter().chain(second);
                let mut read = char::decode_utf16(units);
                match (read.next(), read.next()) {
                    (Some(Ok(character)), None) => character,
                    _ => return Err(Wrong::new(at, "invalid Unicode escape")),
                }
            }
            _ => return Err(Wrong::new(at, "invalid escape sequence")),
        })
    }

    /// Four hexadecimal digits.
    fn unit(&mut self) -> Option<u16> {
        let digits = self.text.get(self.at..self.at + 4)?;
        let is_hex = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        self.at += 4;
        u16::from_str_radix(digits, 16).ok().filter(|_| is_hex)
    }

    fn number(&mut self) -> Result<Data, Wrong> {
        let begins = self.at;
        while matches!(
            self.peek(),
            Some(b'-' | b'+' | b'.' | b'e' | b'E' | b'0'..=b'9')
        ) {
            self.at += 1;
        }
        let written = &self.text[begins..self.at];
        match written.parse::<f64>() {
            Ok(number) if number.is_finite() => Ok(Data::Number(written.to_owned())),
            _ => Err(Wrong::new(begins, "invalid number")),
        }
    }

    fn word(&mut self) -> Result<Data, Wrong> {
        let words = [
            ("true", Data::Bool(true)),
            ("false", Data::Bool(false)),
            ("null", Data::Null),
        ];
        for (word, data) in words {
            if self.text[self.at..].starts_with(word) {
                self.at += word.len();
                return Ok(data);
            }
        }
        self.wrong("expected a value")
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn position(text: &str) -> (usize, usize) {
        let error = parse(text).unwrap_err().in_text(text);
        (error.line, error.column)
    }

    #[test]
    fn a_mistake_has_its_place() {
        assert_eq!(position(""), (1, 1));
        assert_eq!(position("[]"), (1, 1));
        assert_eq!(position("{\n  \"ä\": x\n}"), (2, 8));
        assert_eq!(position("{\"a\": 1,}"), (1, 9));
        assert_eq!(position("{\"a\": 1, \"a\": 2}"), (1, 10));
        assert_eq!(position("{\"a\": \"\\q\"}"), (1, 8));
        assert_eq!(position("{\"a\": \"\\ud800\"}"), (1, 8));
        assert_eq!(position("{\"a\": \"b"), (1, 9));
        assert_eq!(position("{\"a\": 1} {"), (1, 10));
        assert_eq!(position("{\"a\": 1e999}"), (1, 7));
        assert_eq!(
            position(&format!("{{\"a\": {}", "[".repeat(100_000))),
            (1, 22)
        );
    }

    #[test]
    fn a_text_is_read_with_its_escapes() {
        let value = parse(r#"{"a": "\"\\\/\b\f\n\r\tä\u00e4\ud83d\ude00"}"#).unwrap();
        let Data::Object(members) = value.data else {
            panic!("no object");
        };
        assert!(
            matches!(&members[0].value.data, Data::Text(text) if text == "\"\\/\u{8}\u{c}\n\r\tää😀")
        );
        assert_eq!((members[0].at, members[0].value.at), (1, 6));
    }

    proptest::proptest! {
        #[test]
        fn no_text_panics(text in "\\{(\\PC|\\\\u|\"|[\\[\\]{},:0-9a-f\\\\]){0,40}") {
            let _ = parse(&text).map_err(|wrong| wrong.in_text(&text));
        }
    }
}
