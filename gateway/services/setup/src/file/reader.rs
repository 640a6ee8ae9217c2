//! Fills the model's structs from the tree, and resolves `env`, `file` and `sealed` wherever text is expected.

use super::tree::{Content, Node};
use super::{FileError, Sources};
use crate::item::{Kind, secret_context};
use crate::values::boolean;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ringfort_admin_api::figures::parse_span;
use saphyr_parser::ScalarStyle;
use serde::de::value::{StrDeserializer, StringDeserializer};
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use std::fmt::Display;

/// The line of an error until the node that caused it is known.
const NO_LINE: usize = 0;

impl de::Error for FileError {
    fn custom<T: Display>(message: T) -> Self {
        Self::new(NO_LINE, message.to_string())
    }

    fn unknown_field(key: &str, known: &'static [&'static str]) -> Self {
        Self::custom(unknown_key(key, known))
    }

    fn unknown_variant(_: &str, known: &'static [&'static str]) -> Self {
        Self::custom(format!("expected one of {}", known.join(", ")))
    }
}

pub(super) fn unknown_key(key: &str, known: &[&str]) -> String {
    // After a forgotten colon or space, the key includes the value.
    let word = key.split([' ', ':', '=']).next().unwrap_or_default();
    match word == key {
        true => format!(
            "unknown key `{}`: expected one of {}",
            key.escape_debug(),
            known.join(", ")
        ),
        false => format!(
            "`{}` must be followed by a colon and a space",
            word.escape_debug()
        ),
    }
}

fn located(mut error: FileError, node: &Node) -> FileError {
    if error.line == NO_LINE {
        error.line = node.line;
    }
    error
}

/// One value of a file.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    node: &'a Node,
    /// The key of the map that it is in, and its own.
    keys: (&'a str, &'a str),
    sources: &'a dyn Sources,
}

impl<'a> Reader<'a> {
    pub(super) fn new(node: &'a Node, sources: &'a dyn Sources) -> Self {
        Self {
            node,
            keys: ("", ""),
            sources,
        }
    }

    fn wrong(self, why: impl Display) -> FileError {
        FileError::new(self.node.line, format!("`{}`: {why}", self.keys.1))
    }

    /// Whether the key of this member may be the end of a secret: within braces, a comma ends a value.
    fn may_have_split_secret(self, member: &Node) -> bool {
        let is_secret = |key: &str| {
            let kinds = [Kind::Key, Kind::Target, Kind::Remote];
            kinds.iter().any(|it| it.secret_fields().contains(&key))
        };
        let mut members = self.node.members().unwrap_or_default().iter();
        members.any(|(key, it)| it.line == member.line && is_secret(key)) && member.is_blank()
    }

    /// The kind and the argument of a reference such as `{env: NAME}`.
    fn reference(self) -> Option<(&'a str, &'a str)> {
        let Content::Map(members) = &self.node.content else {
            return None;
        };
        match &members[..] {
            [
                (
                    kind,
                    Node {
                        content: Content::Text(argument, _),
                        ..
                    },
                ),
            ] => Some((kind, argument)),
            _ => None,
        }
    }

    fn text(self) -> Result<String, FileError> {
        let resolved = match (&self.node.content, self.reference()) {
            _ if self.node.is_blank() => {
                Err("it has no value: write \"\" for empty text".to_owned())
            }
            (Content::Text(text, ScalarStyle::Plain), _) if text.starts_with("${") => {
                Err("variables are not expanded: write {env: NAME}".to_owned())
            }
            (Content::Text(text, ScalarStyle::Literal | ScalarStyle::Folded), _) => {
                Ok(text.trim_end_matches('\n').to_owned())
            }
            (Content::Text(text, _), _) => Ok(text.clone()),
            (_, Some(("env", name))) => self.sources.variable(name),
            (_, Some(("file", path))) => self.sources.file(path),
            (_, Some(("sealed", sealed))) => self.open(sealed),
            _ => Err("expected text, {env: NAME} or {file: PATH}".to_owned()),
        };
        resolved.map_err(|why| self.wrong(why))
    }

    /// Text that stands for a number, a switch or a choice. If it is blank, the caller's error says what to write.
    fn word(self) -> Result<String, FileError> {
        match self.node.is_blank() {
            true => Ok(String::new()),
            false => self.text(),
        }
    }

    fn open(self, sealed: &str) -> Result<String, String> {
        let (keys, context) = (
            self.sources.keys(),
            secret_context(self.keys.0, self.keys.1),
        );
        if keys.is_empty() {
            return Err("it is sealed: give the key file of the export".to_owned());
        }
        let sealed = BASE64_STANDARD.decode(sealed).unwrap_or_default();
        let opened = keys
            .iter()
            .find_map(|it| it.open(context.as_bytes(), &sealed));
        let text = opened.and_then(|it| String::from_utf8(it.to_vec()).ok());
        let why = "it was sealed with another key or for another name, or it has been changed";
        text.ok_or_else(|| why.to_owned())
    }

    fn number(self) -> Result<u64, FileError> {
        let text = self.word()?;
        if self.keys.1.ends_with("_s") && text.ends_with(char::is_alphabetic) {
            let span = parse_span(&text).filter(|it| it.subsec_nanos() == 0);
            let why = "expected whole seconds, such as 3600, 90m or 1d12h";
            return span.map(|it| it.as_secs()).ok_or_else(|| self.wrong(why));
        }
        // YAML's versions disagree about `010`.
        let number = text.parse().ok().filter(|it: &u64| it.to_string() == text);
        number.ok_or_else(|| self.wrong("expected a whole number, such as 1000"))
    }

    /// A policy or a setting: in place, as pasted JSON, or in a file of its own.
    fn document(self) -> Result<serde_json::Value, FileError> {
        if let Some(("file", path)) = self.reference() {
            let text = self.sources.file(path).map_err(|why| self.wrong(why))?;
            if text.starts_with('<') {
                return Ok(text.into());
            }
            let json = Node::parse(&text, 0).and_then(|it| it.to_json());
            return json.map_err(|error| self.wrong(format!("{path}, {error}")));
        }
        match self.node.embedded() {
            Some(inner) => inner?.to_json(),
            None => self.node.to_json(),
        }
    }
}

macro_rules! numbers {
    ($($method:ident)+) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FileError> {
            visitor.visit_u64(self.number()?)
        }
    )+};
}

impl<'de> Deserializer<'de> for Reader<'_> {
    type Error = FileError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FileError> {
        visitor.visit_string(self.text()?)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FileError> {
        let value = boolean(&self.word()?);
        visitor.visit_bool(value.ok_or_else(|| self.wrong("expected true or false"))?)
    }

    numbers!(deserialize_u16 deserialize_u32 deserialize_u64);

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FileError> {
        match self.node.is_null() {
            true => visitor.visit_none(),
            false => visitor.visit_some(self),
        }
    }

    /// The model's only newtype that is not transparent is `Document`.
    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, FileError> {
        let read = visitor.visit_newtype_struct(self.document()?);
        read.map_err(|error| self.wrong(error))
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FileError> {
        let items: &[Node] = match &self.node.content {
            Content::List(items) => items,
            _ if self.node.is_blank() || self.node.is_null() => &[],
            Content::Text(..) => std::slice::from_ref(self.node),
            Content::Map(_) => return Err(self.wrong("expected a list, such as [a, b]")),
        };
        visitor.visit_seq(Children {
            parent: self,
            left: items,
        })
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FileError> {
        let left = self.node.members()?;
        visitor.visit_map(Children { parent: self, left })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, FileError> {
        match &self.node.content {
            // Text with a colon is a member that lacks its space.
            Content::Text(text, _) if self.node.members().is_err() && !text.contains(':') => {
                // A bare number could count objects.
                if name != "Quota"
                    || !text.starts_with(char::is_numeric)
                    || !text.ends_with(char::is_alphabetic)
                {
                    return Err(self.wrong(format!(
                        "expected a map with {}, or {{}}",
                        fields.join(", ")
                    )));
                }
                let left = &[("bytes".to_owned(), self.node.clone())][..];
                visitor.visit_map(Children { parent: self, left })
            }
            _ => self.deserialize_map(visitor),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, FileError> {
        visitor.visit_enum(StringDeserializer::new(self.word()?))
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 f32 f64 char str string bytes byte_buf unit unit_struct tuple tuple_struct identifier ignored_any
    }
}

/// The items of a list, or the members of a map, that are not read yet.
struct Children<'a, T> {
    parent: Reader<'a>,
    left: &'a [T],
}

impl<'de> SeqAccess<'de> for Children<'_, Node> {
    type Error = FileError;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, FileError> {
        let Some(node) = self.left.split_off_first() else {
            return Ok(None);
        };
        let read = seed.deserialize(Reader {
            node,
            ..self.parent
        });
        read.map(Some).map_err(|error| located(error, node))
    }
}

impl<'de> MapAccess<'de> for Children<'_, (String, Node)> {
    type Error = FileError;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, FileError> {
        let Some((key, node)) = self.left.first() else {
            return Ok(None);
        };
        let read = seed.deserialize(StrDeserializer::new(key));
        read.map(Some)
            .map_err(|error| match self.parent.may_have_split_secret(node) {
                true => FileError::new(
                    node.line,
                    "a key has no value: put a secret with a comma in quotes",
                ),
                false => located(error, node),
            })
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, FileError> {
        let member = self.left.split_off_first();
        let (key, node) = member.ok_or_else(|| self.parent.wrong("expected a value"))?;
        let reader = Reader {
            node,
            keys: (self.parent.keys.1, key),
            sources: self.parent.sources,
        };
        seed.deserialize(reader)
            .map_err(|error| located(error, node))
    }
}
