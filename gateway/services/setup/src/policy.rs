//! Policies as documents of a set-up: their text, and the place in them that a parser's error means.

use crate::error::remark;
use crate::values::{Document, ordered};
use ringfort_admin_api::setup::Remark;
use ringfort_catalog::BucketPolicy;
use ringfort_policy::{Policy, PolicyError};
use serde_json::{Value, json};

/// The action on the bucket, and those on its objects. `mc anonymous` recognises and revokes only these sets.
const DOWNLOAD: (&str, &[&str]) = ("s3:ListBucket", &["s3:GetObject"]);
const UPLOAD: (&str, &[&str]) = (
    "s3:ListBucketMultipartUploads",
    &[
        "s3:AbortMultipartUpload",
        "s3:DeleteObject",
        "s3:ListMultipartUploadParts",
        "s3:PutObject",
    ],
);

/// What a policy belongs to.
#[derive(Clone, Copy)]
pub(crate) enum Holder<'a> {
    Identity,
    Trust,
    Bucket(&'a str),
}

/// The bucket policy for a word of `mc anonymous set`: `download`, `upload` or `public`.
pub fn anonymous_policy(bucket: &str, access: &str) -> Option<Value> {
    let grants = match access {
        "download" => vec![DOWNLOAD],
        "upload" => vec![UPLOAD],
        "public" => vec![DOWNLOAD, UPLOAD],
        _ => return None,
    };
    let (mut on_bucket, on_objects): (Vec<&str>, Vec<&[&str]>) = grants.into_iter().unzip();
    on_bucket.push("s3:GetBucketLocation");
    let arn = format!("arn:aws:s3:::{bucket}");
    let statements = [(on_bucket, arn.clone()), (on_objects.concat(), arn + "/*")].map(|(actions, resource)| {
        json!({"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": actions, "Resource": [resource]})
    });
    Some(json!({"Version": "2012-10-17", "Statement": statements}))
}

/// The document of a stored policy. Texts that differ only in their layout give the same.
pub(crate) fn document_of(text: &str) -> Document {
    let json = serde_json::from_str(text).unwrap_or_else(|_| Value::from(text));
    Document(Document(json).as_text())
}

/// Parses a document, and returns it with the text to store.
pub(crate) fn parse(document: &Document, holder: Holder<'_>) -> Result<BucketPolicy, Remark> {
    if !document.0.is_object() {
        let why = "give a policy with `Version` and `Statement`, or `file: PATH`";
        return Err(remark(&[], why));
    }
    let text = Rendering::of(document, usize::MAX).text;
    let rules = match holder {
        Holder::Identity => Policy::parse_of_identity(&text),
        Holder::Trust => Policy::parse_trust(&text),
        Holder::Bucket(name) => Policy::parse(&text, name),
    };
    let rules = rules.map_err(|error| locate(document, &error))?;
    Ok(BucketPolicy { text, rules })
}

/// What the parser has said about the text of a document, as a remark about the document.
pub(crate) fn locate(document: &Document, error: &PolicyError) -> Remark {
    let text = Rendering::of(document, usize::MAX).text;
    let at = text.char_indices().nth(error.column.saturating_sub(1));
    Remark {
        path: Rendering::of(document, at.map_or(0, |(at, _)| at)).found,
        message: error.message.clone(),
    }
}

/// A document as one line of JSON, and the path of what is at one byte of it.
#[derive(Default)]
struct Rendering {
    text: String,
    path: Vec<String>,
    sought_at: usize,
    found: Vec<String>,
}

impl Rendering {
    fn of(document: &Document, sought_at: usize) -> Self {
        let mut rendering = Self {
            sought_at,
            ..Self::default()
        };
        rendering.value(&document.as_text());
        rendering
    }

    fn value(&mut self, value: &Value) {
        match value {
            Value::Array(items) => {
                self.text.push('[');
                for (index, item) in items.iter().enumerate() {
                    self.member(index, index.to_string(), "", item);
                }
                self.text.push(']');
            }
            Value::Object(map) => {
                self.text.push('{');
                for (index, (key, item)) in ordered(map).into_iter().enumerate() {
                    let label = format!("{}:", Value::from(key.as_str()));
                    self.member(index, key.clone(), &label, item);
                }
                self.text.push('}');
            }
            scalar => self.text.push_str(&scalar.to_string()),
        }
    }

    fn member(&mut self, index: usize, step: String, label: &str, value: &Value) {
        if index > 0 {
            self.text.push(',');
        }
        let start = self.text.len();
        self.path.push(step);
        self.text.push_str(label);
        self.value(value);
        // The innermost member ends first.
        if self.found.is_empty() && (start..self.text.len()).contains(&self.sought_at) {
            self.found.clone_from(&self.path);
        }
        self.path.pop();
    }
}
