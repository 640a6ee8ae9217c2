//! What an answer must be, and what is wrong with one.

use super::operation::Version;
use crate::clients::client::Answer;
use crate::clients::document::Element;
use bytes::Bytes;
use std::collections::BTreeMap;

/// Status and code of an error.
pub type Refusal = (u16, &'static str);

/// An answer that S3 owes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Expected {
    /// The status.
    pub status: u16,
    /// All headers but those that every answer has, or that say how the body travels.
    pub headers: BTreeMap<String, String>,
    /// The body.
    pub body: Body,
    /// A refusal that will do as well: of a request that is wrong in two ways, S3 does not say which it tells.
    pub or: Option<Refusal>,
    /// Of a listing that goes on: the parameters of the next page but its token.
    pub next: Option<Vec<(&'static str, String)>>,
}

/// The body of an answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Body {
    /// There is none.
    None,
    /// These bytes.
    Bytes(Bytes),
    /// This document.
    Document(Element),
    /// An error with this code.
    Error(&'static str),
}

/// Stands for a time: which one is not the model's to know.
const TIME: &str = "(time)";
/// Stands for an account.
const ACCOUNT: &str = "(account)";

impl Expected {
    /// An answer without a body.
    #[must_use]
    pub fn empty(status: u16) -> Self {
        Self {
            status,
            headers: BTreeMap::new(),
            body: Body::None,
            or: None,
            next: None,
        }
    }

    /// A refusal.
    #[must_use]
    pub fn error(status: u16, code: &'static str) -> Self {
        Self {
            body: Body::Error(code),
            ..Self::empty(status)
        }
    }

    /// A document.
    #[must_use]
    pub fn document(root: Element) -> Self {
        Self {
            body: Body::Document(root),
            ..Self::empty(200).with("content-type", "application/xml")
        }
    }

    /// With one more header.
    #[must_use]
    pub fn with(mut self, name: &str, value: impl Into<String>) -> Self {
        self.headers.insert(name.to_owned(), value.into());
        self
    }

    /// With the time at which the object was modified.
    #[must_use]
    pub fn with_time(self) -> Self {
        self.with("last-modified", TIME)
    }

    /// With the version, where the request names one.
    #[must_use]
    pub fn with_version(self, version: Version) -> Self {
        match version.id() {
            Some(id) => self.with("x-amz-version-id", id),
            None => self,
        }
    }

    /// The same as an answer to HEAD.
    #[must_use]
    pub fn without_body(mut self) -> Self {
        self.body = Body::None;
        self
    }

    /// What is wrong with an answer.
    ///
    /// # Errors
    /// In words, what was expected and what came.
    pub fn check(&self, answer: &Answer) -> Result<(), String> {
        let status = answer.status().as_u16();
        let is_code = |code| self.body == Body::None || answer.code() == code;
        if self.or.is_some_and(|or| or.0 == status && is_code(or.1)) {
            return Ok(());
        }
        if status != self.status {
            return Err(format!("{}, not {}", told(answer), self.told()));
        }
        if status >= 400 {
            return match self.body {
                Body::Error(code) if answer.code() != code => {
                    Err(format!("{}, not {}", told(answer), self.told()))
                }
                _ => Ok(()),
            };
        }
        let headers = headers_of(answer);
        if headers != self.headers {
            return Err(format!("headers {headers:?}, not {:?}", self.headers));
        }
        match &self.body {
            Body::None if answer.body.is_empty() => Ok(()),
            Body::Bytes(bytes) if *bytes == answer.body => Ok(()),
            Body::Document(wanted) => {
                let document = Element::parse(&answer.body).map(answered);
                let mut wanted = wanted.clone();
                walk(&mut wanted, false);
                match document {
                    Ok(document) if document == wanted => Ok(()),
                    Ok(document) => Err(differing(&document, &wanted)),
                    Err(why) => Err(format!("not XML: {why}")),
                }
            }
            _ => Err(format!("{} bytes of another body", answer.body.len())),
        }
    }

    fn told(&self) -> String {
        match self.body {
            Body::Error(code) => format!("{} {code}", self.status),
            _ => self.status.to_string(),
        }
    }
}

fn told(answer: &Answer) -> String {
    let text = String::from_utf8_lossy(&answer.body);
    let text: String = text.chars().take(300).collect();
    match answer.code() {
        code if code.is_empty() => format!("{} {text}", answer.status().as_u16()),
        code => format!("{} {code} ({text})", answer.status().as_u16()),
    }
}

fn headers_of(answer: &Answer) -> BTreeMap<String, String> {
    const NOT_COMPARED: [&str; 6] = [
        "connection",
        "date",
        "server",
        "transfer-encoding",
        "x-amz-id-2",
        "x-amz-request-id",
    ];
    let mut headers = BTreeMap::new();
    for (name, value) in &answer.head.headers {
        let name = name.as_str();
        let value = String::from_utf8_lossy(value.as_bytes()).into_owned();
        if name == "last-modified" {
            let is_time = httpdate::parse_http_date(&value).is_ok();
            headers.insert(
                name.to_owned(),
                if is_time { TIME.to_owned() } else { value },
            );
        } else if !NOT_COMPARED.contains(&name) && !is_length_of_document(answer, name) {
            headers.insert(name.to_owned(), value);
        }
    }
    headers
}

/// The length of an object is compared, that of a document is not.
fn is_length_of_document(answer: &Answer, name: &str) -> bool {
    name == "content-length" && answer.header("accept-ranges").is_none()
}

/// A document that was answered, with its names decoded.
fn answered(mut root: Element) -> Element {
    let is_encoded = root.text_of("EncodingType") == "url";
    if root.name == "InitiateMultipartUploadResult" {
        // It is the server's to choose.
        root.children
            .retain(|it| it.name != "UploadId" || it.text.is_empty());
    }
    walk(&mut root, is_encoded);
    root
}

/// Makes times, accounts and tokens equal, and sorts elements by name.
fn walk(element: &mut Element, is_encoded: bool) {
    let text = &element.text;
    let replaced = match element.name.as_str() {
        "LastModified" | "Initiated" | "CreationDate" if text.ends_with(".000Z") => TIME.to_owned(),
        "ID" | "DisplayName" if !text.is_empty() => ACCOUNT.to_owned(),
        "ContinuationToken" | "NextContinuationToken" if !text.is_empty() => "(token)".to_owned(),
        "Message" if !text.is_empty() => "(message)".to_owned(),
        "Location" if text.starts_with("http://") => "(location)".to_owned(),
        "Key" | "Prefix" | "Delimiter" | "Marker" | "NextMarker" | "StartAfter" | "KeyMarker"
        | "NextKeyMarker"
            if is_encoded =>
        {
            let text = percent_encoding::percent_decode_str(text);
            text.decode_utf8_lossy().into_owned()
        }
        _ => text.clone(),
    };
    element.text = replaced;
    for child in &mut element.children {
        walk(child, is_encoded);
    }
    // Stable: what is repeated keeps its order, which S3 promises.
    element.children.sort_by(|a, b| a.name.cmp(&b.name));
}

fn differing(document: &Element, wanted: &Element) -> String {
    let (there, wanted) = (leaves(document, ""), leaves(wanted, ""));
    let same = there
        .iter()
        .zip(&wanted)
        .take_while(|(a, b)| a == b)
        .count();
    let rest = |of: &[String]| {
        of[same..]
            .iter()
            .take(6)
            .cloned()
            .collect::<Vec<_>>()
            .join(", ")
    };
    format!(
        "a document with [{}], not [{}]",
        rest(&there),
        rest(&wanted)
    )
}

fn leaves(element: &Element, before: &str) -> Vec<String> {
    let path = format!("{before}{}", element.name);
    if element.children.is_empty() {
        return vec![format!("{path}={:?}", element.text)];
    }
    let path = format!("{path}/");
    let children = element.children.iter();
    children.flat_map(|child| leaves(child, &path)).collect()
}
