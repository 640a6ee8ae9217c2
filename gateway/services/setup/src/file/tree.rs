//! YAML as a tree of text with lines. Aliases and `<<` are resolved; repeated keys, tags and further documents are refused.

use super::FileError;
use saphyr_parser::{Event, Parser, ScalarStyle, StrInput, Tag};
use serde::de::IgnoredAny;
use serde_json::Value;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

const DEPTH_MAX: usize = 32;

/// The most that aliases may add, counted as in [`Node::measure`]. It is more than a request can carry.
const ALIASED_BYTES_MAX: usize = 128 << 20;

#[derive(Clone)]
pub(super) struct Node {
    /// For a member of a map, the line of its key.
    pub(super) line: usize,
    pub(super) content: Content,
}

#[derive(Clone)]
pub(super) enum Content {
    Text(String, ScalarStyle),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

impl Node {
    /// Reads one document, which follows so many lines of a larger text.
    pub(super) fn parse(text: &str, lines_before: usize) -> Result<Self, FileError> {
        let text = join_surrogates(text);
        let mut builder = Builder {
            parser: Parser::new_from_str(&text),
            lines_before,
            anchors: BTreeMap::new(),
            aliased_bytes: 0,
        };
        let mut document = None;
        loop {
            match builder.next()? {
                (Event::StreamEnd, _) => break,
                (Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd, _) => {}
                (event, line) => {
                    let node = builder.node(event, line, 0)?;
                    if !node.is_blank() && document.replace(node).is_some() {
                        let why = "a second document begins here: remove the `---` above";
                        return Err(FileError::new(line, why));
                    }
                }
            }
        }
        document.ok_or_else(|| FileError::new(lines_before + 1, "the file is empty"))
    }

    /// Its text, if that has no quotes.
    pub(super) fn plain(&self) -> Option<&str> {
        match &self.content {
            Content::Text(text, ScalarStyle::Plain) => Some(text),
            _ => None,
        }
    }

    /// Whether nothing follows its key.
    pub(super) fn is_blank(&self) -> bool {
        self.plain() == Some("")
    }

    pub(super) fn is_null(&self) -> bool {
        matches!(self.plain(), Some("null" | "Null" | "NULL" | "~"))
    }

    /// The members of a map.
    pub(super) fn members(&self) -> Result<&[(String, Self)], FileError> {
        match &self.content {
            Content::Map(members) => Ok(members),
            _ if self.is_blank() || self.is_null() => Ok(&[]),
            Content::List(_) => Err(FileError::new(
                self.line,
                "expected a map, not a list: write `NAME:` instead of `- NAME`",
            )),
            Content::Text(..) => Err(FileError::new(
                self.line,
                "expected a map: check the indentation, and the space after each colon",
            )),
        }
    }

    /// The map that this text holds, if it is pasted JSON.
    pub(super) fn embedded(&self) -> Option<Result<Self, FileError>> {
        match &self.content {
            Content::Text(text, style) if text.trim_start().starts_with('{') => {
                let is_below_key = *style == ScalarStyle::Literal;
                Some(Self::parse(text, self.line - usize::from(!is_below_key)))
            }
            _ => None,
        }
    }

    /// The node as JSON, with every scalar as text.
    pub(super) fn to_json(&self) -> Result<Value, FileError> {
        match &self.content {
            // As an empty prefix, it would select every object.
            _ if self.is_null() => Err(FileError::new(
                self.line,
                "null has no meaning here: leave the key out, or put the word in quotes",
            )),
            Content::Text(text, _) => Ok(Value::from(text.as_str())),
            Content::List(items) => items.iter().map(Self::to_json).collect(),
            Content::Map(members) => {
                let members = members
                    .iter()
                    .map(|(key, it)| Ok((key.clone(), it.to_json()?)));
                members.collect::<Result<_, _>>().map(Value::Object)
            }
        }
    }

    /// The line of the deepest node on a path. A step into a list is an item's text, or its position.
    pub(super) fn line_of(&self, path: &[String]) -> usize {
        let Some((step, rest)) = path.split_first() else {
            return self.line;
        };
        let child = match &self.content {
            Content::Map(members) => members.iter().find(|it| it.0 == *step).map(|it| &it.1),
            Content::List(items) => {
                let is_named =
                    |it: &&Self| matches!(&it.content, Content::Text(text, _) if text == step);
                let by_position = || items.get(step.parse::<usize>().ok()?);
                items.iter().find(is_named).or_else(by_position)
            }
            Content::Text(..) => match self.embedded() {
                Some(Ok(inner)) => return inner.line_of(path),
                _ => None,
            },
        };
        child.map_or(self.line, |it| it.line_of(rest))
    }

    /// Roughly the bytes that it takes, and its depth.
    fn measure(&self) -> (usize, usize) {
        let add = |sum: (usize, usize), key: &str, child: &Self| {
            let (bytes, depth) = child.measure();
            (sum.0 + key.len() + bytes, sum.1.max(depth + 1))
        };
        let own = (size_of::<Self>(), 0);
        match &self.content {
            Content::Text(text, _) => (own.0 + text.len(), 0),
            Content::List(items) => items.iter().fold(own, |sum, it| add(sum, "", it)),
            Content::Map(members) => members.iter().fold(own, |sum, it| add(sum, &it.0, &it.1)),
        }
    }
}

struct Builder<'a> {
    parser: Parser<'a, StrInput<'a>>,
    lines_before: usize,
    anchors: BTreeMap<usize, Node>,
    aliased_bytes: usize,
}

impl<'a> Builder<'a> {
    fn next(&mut self) -> Result<(Event<'a>, usize), FileError> {
        match self.parser.next_event() {
            None => Ok((Event::StreamEnd, self.lines_before + 1)),
            Some(Ok((event, span))) => Ok((event, self.lines_before + span.start.line())),
            Some(Err(error)) => Err(FileError::new(
                self.lines_before + error.marker().line(),
                format!("this is not YAML: {}", error.info()),
            )),
        }
    }

    fn node(&mut self, event: Event<'a>, line: usize, depth: usize) -> Result<Node, FileError> {
        let wrong = |why: &str| Err(FileError::new(line, why));
        if depth > DEPTH_MAX {
            return wrong("this is nested too deeply");
        }
        let (content, anchor, tag) = match event {
            Event::Alias(anchor) => return self.alias(anchor, line, depth),
            Event::Scalar(text, _, anchor, _) if anchor > 0 && text.is_empty() => {
                return wrong("YAML takes `&` for an anchor: put the value in quotes");
            }
            Event::Scalar(text, _, anchor, Some(tag)) if is_text_tag(&tag) => (
                Content::Text(text.into_owned(), ScalarStyle::DoubleQuoted),
                anchor,
                None,
            ),
            Event::Scalar(text, style, anchor, tag) => {
                (Content::Text(text.into_owned(), style), anchor, tag)
            }
            Event::SequenceStart(anchor, tag) => (self.list(depth)?, anchor, tag),
            Event::MappingStart(anchor, tag) => (self.map(depth)?, anchor, tag),
            _ => return wrong("expected a value"),
        };
        if tag.is_some() {
            return wrong("YAML takes `!` for a tag: put the value in quotes");
        }
        let node = Node { line, content };
        if anchor > 0 {
            self.anchors.insert(anchor, node.clone());
        }
        Ok(node)
    }

    fn alias(&mut self, anchor: usize, line: usize, depth: usize) -> Result<Node, FileError> {
        let node = self.anchors.get(&anchor);
        let node =
            node.ok_or_else(|| FileError::new(line, "this alias is inside its own anchor"))?;
        let (bytes, height) = node.measure();
        self.aliased_bytes += bytes;
        if self.aliased_bytes > ALIASED_BYTES_MAX || depth + height > DEPTH_MAX {
            return Err(FileError::new(line, "aliases make the file too large"));
        }
        Ok(node.clone())
    }

    fn list(&mut self, depth: usize) -> Result<Content, FileError> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd, _) => return Ok(Content::List(items)),
                (event, line) => items.push(self.node(event, line, depth + 1)?),
            }
        }
    }

    fn map(&mut self, depth: usize) -> Result<Content, FileError> {
        let (mut members, mut merged) = (Vec::<(String, Node)>::new(), Vec::new());
        let mut keys = BTreeSet::new();
        loop {
            let (event, line) = self.next()?;
            if event == Event::MappingEnd {
                break;
            }
            let Content::Text(key, style) = self.node(event, line, depth + 1)?.content else {
                let why = "a key must be text: a value that begins with `{` needs quotes";
                return Err(FileError::new(line, why));
            };
            let (event, value_line) = self.next()?;
            let value = Node {
                line,
                ..self.node(event, value_line, depth + 1)?
            };
            if !keys.insert(key.clone()) {
                let first = members
                    .iter()
                    .find(|it| it.0 == key)
                    .map_or(line, |it| it.1.line);
                let why = format!("`{key}` is given twice: see line {first}");
                return Err(FileError::new(line, why));
            }
            match (key == "<<" && style == ScalarStyle::Plain, &value.content) {
                (false, _) => members.push((key, value)),
                (true, Content::List(maps)) => merged.extend_from_slice(maps),
                (true, _) => merged.push(value),
            }
        }
        for map in &merged {
            let inherited = map.members()?.iter();
            members.extend(inherited.filter(|it| keys.insert(it.0.clone())).cloned());
        }
        Ok(Content::Map(members))
    }
}

/// JSON may escape a character as two halves, such as `\ud83d\ude00`. YAML reads all other JSON.
fn join_surrogates(text: &str) -> Cow<'_, str> {
    const PAIR_BYTES: usize = 12;
    if !text.contains("\\u") || serde_json::from_str::<IgnoredAny>(text).is_err() {
        return Cow::Borrowed(text);
    }
    let (mut joined, mut rest) = (String::new(), text);
    while let Some(at) = rest.find('\\') {
        joined.push_str(&rest[..at]);
        rest = &rest[at..];
        let pair = rest.get(..PAIR_BYTES).filter(|it| it.is_ascii());
        let pair = pair.and_then(|it| serde_json::from_str::<char>(&format!("\"{it}\"")).ok());
        // In JSON, an ASCII character follows every backslash.
        let (escape, after) = rest.split_at(if pair.is_some() { PAIR_BYTES } else { 2 });
        match pair {
            Some(character) => joined.push(character),
            None => joined.push_str(escape),
        }
        rest = after;
    }
    Cow::Owned(joined + rest)
}

fn is_text_tag(tag: &Tag) -> bool {
    tag.is_yaml_core_schema() && tag.suffix == "str"
}
