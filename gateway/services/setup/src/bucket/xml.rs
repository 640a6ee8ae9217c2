//! Translates between the JSON of AWS's tools and S3's XML, so that a set-up is read by the parsers that read requests.

use crate::values::{Document, is_empty};
use ringfort_admin_api::setup::Remark;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::xml::escape::push_name;
use ringfort_s3::xml::tree::Element;
use serde_json::{Map, Value};

/// A list's key in JSON, and the element that is repeated for it.
const LISTS: [(&str, &str); 15] = [
    ("AllowedHeaders", "AllowedHeader"),
    ("AllowedMethods", "AllowedMethod"),
    ("AllowedOrigins", "AllowedOrigin"),
    ("CORSRules", "CORSRule"),
    ("EncryptionType", "EncryptionType"),
    ("Events", "Event"),
    ("ExposeHeaders", "ExposeHeader"),
    ("FilterRules", "FilterRule"),
    ("LambdaFunctionConfigurations", "CloudFunctionConfiguration"),
    (
        "NoncurrentVersionTransitions",
        "NoncurrentVersionTransition",
    ),
    ("QueueConfigurations", "QueueConfiguration"),
    ("Rules", "Rule"),
    ("Tags", "Tag"),
    ("TopicConfigurations", "TopicConfiguration"),
    ("Transitions", "Transition"),
];

/// A list's key in JSON, the element around it, and the element that is repeated inside.
const WRAPPED_LISTS: [(&str, &str, &str); 2] = [
    ("Grants", "AccessControlList", "Grant"),
    ("RoutingRules", "RoutingRules", "RoutingRule"),
];

/// An element, the key of one of its members in JSON, and that member's element.
const RENAMED: [(&str, &str, &str); 4] = [
    (
        "CloudFunctionConfiguration",
        "LambdaFunctionArn",
        "CloudFunction",
    ),
    ("Filter", "Key", "S3Key"),
    ("QueueConfiguration", "QueueArn", "Queue"),
    ("TopicConfiguration", "TopicArn", "Topic"),
];

/// No element of S3 has more kinds of children.
const MEMBERS_MAX: usize = 16;

/// How one setting is written.
#[derive(Clone, Copy)]
pub(super) struct Form {
    /// Its root element.
    pub(super) root: &'static str,
    /// The key of its rules. A document that is only a list means these.
    pub(super) rules: &'static str,
    /// Members that S3 requires and that a set-up may leave out.
    pub(super) implied: &'static [&'static str],
}

impl Form {
    pub(super) const fn new(root: &'static str, rules: &'static str) -> Self {
        Self {
            root,
            rules,
            implied: &[],
        }
    }

    /// Reads a document with S3's parser. An empty one means that the setting is not set.
    pub(super) fn read<T>(
        self,
        document: &Value,
        parse: impl Fn(&[u8]) -> Result<T, S3Error>,
    ) -> Result<Option<T>, Remark> {
        if is_empty(document) {
            return Ok(None);
        }
        let read = |document: &Value| parse(self.to_xml(document)?.as_bytes()).map_err(explain);
        read(document).map(Some).map_err(|message| Remark {
            path: locate(document, &message, &|changed| read(changed).err()),
            message,
        })
    }

    fn to_xml(self, document: &Value) -> Result<String, String> {
        let mut members = match document {
            Value::String(xml) if xml.trim_start().starts_with('<') => return Ok(xml.clone()),
            Value::Object(members) => members.clone(),
            Value::Array(_) => Map::from_iter([(self.rules.to_owned(), document.clone())]),
            _ => {
                return Err(format!(
                    "give S3's {}, in the form of AWS's JSON",
                    self.root
                ));
            }
        };
        for key in self.implied {
            members.entry(*key).or_insert_with(|| Value::from(""));
        }
        let mut xml = String::new();
        push_element(&mut xml, self.root, &Value::Object(members))?;
        Ok(xml)
    }
}

fn push_element(xml: &mut String, name: &str, value: &Value) -> Result<(), String> {
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Err(format!(
            "`{name}` is unknown here: S3's keys look like `ExpiredObjectDeleteMarker`"
        ));
    }
    xml.extend(["<", name, ">"]);
    match value {
        Value::Object(members) => {
            for (key, member) in members {
                push_member(xml, name, key, member)?;
            }
        }
        Value::String(text) => push_name(xml, text),
        _ => return Err(format!("{name} must be text or a map")),
    }
    xml.extend(["</", name, ">"]);
    Ok(())
}

fn push_member(xml: &mut String, parent: &str, key: &str, value: &Value) -> Result<(), String> {
    let wrapped = WRAPPED_LISTS.iter().find(|it| it.0 == key);
    let listed = LISTS.iter().find(|it| it.0 == key).map(|it| it.1);
    let renamed = RENAMED.iter().find(|it| (it.0, it.1) == (parent, key));
    let name = wrapped.or(renamed).map(|it| it.2).or(listed);
    let items = value.as_array();
    xml.extend(wrapped.map(|it| format!("<{}>", it.1)));
    for item in items.map_or(std::slice::from_ref(value), Vec::as_slice) {
        push_element(xml, name.unwrap_or(key), item)?;
    }
    xml.extend(wrapped.map(|it| format!("</{}>", it.1)));
    Ok(())
}

/// The document for XML that Ringfort has written.
pub(super) fn to_document(xml: &str) -> Document {
    let root = Element::parse(xml.as_bytes());
    Document(root.map_or_else(|| Value::from(xml), |root| to_json(&root)))
}

fn to_json(element: &Element) -> Value {
    if element.children.is_empty() && element.name != "Filter" {
        return Value::from(element.text.as_str());
    }
    let mut members = Map::new();
    for child in &element.children {
        let (parent, name) = (element.name.as_str(), child.name.as_str());
        // A filter has a single `Tag`, or an `And` with `Tags`.
        let list = LISTS.iter().find(|it| it.1 == name && parent != "Filter");
        if let Some((key, ..)) = WRAPPED_LISTS.iter().find(|it| it.1 == name) {
            members.insert(
                (*key).to_owned(),
                child.children.iter().map(to_json).collect(),
            );
        } else if let Some((key, _)) = list {
            let items = members.entry(*key).or_insert(Value::Array(Vec::new()));
            if let Value::Array(items) = items {
                items.push(to_json(child));
            }
        } else if name != "DisplayName" {
            let renamed = RENAMED.iter().find(|it| (it.0, it.2) == (parent, name));
            members.insert(renamed.map_or(name, |it| it.1).to_owned(), to_json(child));
        }
    }
    Value::Object(members)
}

/// S3's message without the sentence about XML, which a set-up does not contain.
fn explain(error: S3Error) -> String {
    let preface = format!("{}: ", ErrorCode::MalformedXML.message());
    let message = error.message.strip_prefix(&preface);
    message.unwrap_or(&error.message).to_owned()
}

/// Finds the part of a document that causes `error`, by leaving parts out. S3's parsers name no places.
fn locate(document: &Value, error: &str, fails: &dyn Fn(&Value) -> Option<String>) -> Vec<String> {
    let (mut path, mut pointer) = (Vec::new(), String::new());
    loop {
        let after = |change: &dyn Fn(&mut Value)| {
            let mut copy = document.clone();
            copy.pointer_mut(&pointer).into_iter().for_each(change);
            fails(&copy)
        };
        let step = match document.pointer(&pointer) {
            // The culprit ends the shortest beginning of the list that has the same error.
            Some(Value::Array(items)) => {
                let lengths = Vec::from_iter(1..items.len());
                let index = lengths.partition_point(|length| {
                    let cut = |list: &mut Value| *list = Value::from(items[..*length].to_vec());
                    after(&cut).as_deref() != Some(error)
                });
                items.get(index).map(|_| index.to_string())
            }
            Some(Value::Object(members)) if members.len() <= MEMBERS_MAX => {
                let mut suspects = Vec::new();
                for key in members.keys() {
                    let mut others = members.clone();
                    others.remove(key);
                    let outcome = after(&|map: &mut Value| *map = Value::Object(others.clone()));
                    if outcome.as_deref() != Some(error) {
                        suspects.push((key, outcome.is_none()));
                    }
                }
                let only = suspects.first().filter(|_| suspects.len() == 1);
                let cure = suspects.iter().find(|(_, is_cured)| *is_cured);
                cure.or(only).map(|(key, _)| (*key).clone())
            }
            _ => None,
        };
        let Some(step) = step else { return path };
        pointer = format!("{pointer}/{step}");
        path.push(step);
    }
}
