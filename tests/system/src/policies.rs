//! A second evaluator of policies, written from AWS's documents alone, to check the product's.
//!
//! It shares no code with the crate `policy`, and prefers clarity to speed.
//!
//! - [`verdict`]: what identity and bucket policies decide together;
//! - [`statement`]: which requests a statement covers;
//! - [`condition`]: the operators of its conditions;
//! - [`text`]: wildcards and policy variables;
//! - [`value`]: numbers, dates and addresses;
//! - [`document`]: which documents are policies at all;
//! - [`draw`], [`spoil`] and [`uses`]: random requests and policies, mistakes in them, and what they use of the language;
//! - [`compare`]: the search for differences.

pub mod compare;
pub mod condition;
pub mod document;
pub mod draw;
pub mod spoil;
pub mod statement;
pub mod text;
pub mod uses;
pub mod value;
pub mod verdict;

use std::collections::BTreeMap;

/// A request, as far as policies can see it.
#[derive(Clone, Debug)]
pub struct Request {
    /// `None`: nobody has signed it.
    pub caller: Option<User>,
    /// Such as `s3:GetObject`.
    pub action: String,
    /// An ARN.
    pub resource: String,
    /// The account that owns the bucket.
    pub owner: String,
    /// The values of each condition key.
    pub context: BTreeMap<String, Vec<String>>,
}

impl Request {
    /// The values of a condition key, if the request has it.
    #[must_use]
    pub fn values(&self, key: &str) -> Option<&[String]> {
        let mut known = self.context.iter();
        known
            .find(|(name, _)| is_same_key(name, key))
            .map(|(_, values)| values.as_slice())
    }
}

/// Whether two names mean one condition key. They are not case-sensitive, but the tags of objects are: `Team` and `team` are two
/// of them.
#[must_use]
pub fn is_same_key(one: &str, other: &str) -> bool {
    let tag = |key: &str| {
        let (kind, tag) = key.split_once('/')?;
        let is_of_object = kind.to_lowercase().ends_with("objecttag");
        is_of_object.then(|| tag.to_owned())
    };
    one.eq_ignore_ascii_case(other) && tag(one) == tag(other)
}

/// Who sends a request: a user of an account.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct User {
    pub account: String,
    pub name: String,
}

impl User {
    /// The user in the words of policies.
    #[must_use]
    pub fn arn(&self) -> String {
        format!("arn:aws:iam::{}:user/{}", self.account, self.name)
    }
}
