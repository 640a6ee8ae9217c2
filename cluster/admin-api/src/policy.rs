//! Who may do what with a bucket, and why.

use crate::endpoints;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Explains whether the caller's own request would be allowed.
    ///
    /// The statements of the bucket's policy appear only if the caller may read that policy. Others can give only the `s3:` conditions
    /// that a request could set.
    pub PostExplainSelf(name): POST "/admin/v1/buckets/{name}/policy/explain-self",
        body: ExplainRequest, response: Explanation;

    /// Explains whether a request would be allowed.
    pub PostExplain(name): POST "/admin/v1/buckets/{name}/policy/explain",
        body: ExplainRequest, response: Explanation;
}

/// A request to be explained. Nothing is done.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ExplainRequest {
    /// The requester; `None`: anonymous.
    #[serde(default)]
    pub access_key: Option<String>,
    /// Instead of an access key: a user of the bucket's account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The permission, such as `s3:GetObject`.
    pub action: String,
    /// The object; `None`: the bucket itself.
    #[serde(default)]
    pub key: Option<String>,
    /// What else the request would bring: condition keys and their values.
    #[serde(default)]
    pub conditions: Vec<(String, String)>,
}

/// What would be decided.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Explanation {
    /// Whether the request is allowed.
    pub is_allowed: bool,
    /// Why.
    pub reason: String,
    /// Condition keys that were not given, and whose values can reverse the decision. It treats them as absent.
    #[serde(default)]
    pub depends_on: Vec<String>,
    /// What each statement of the bucket's policy says of it, and then those of the policies of whoever asks.
    pub statements: Vec<ExplainedStatement>,
}

/// A statement, and whether it is for the request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ExplainedStatement {
    /// Whose policy it is in, in words; `None`: the bucket's.
    #[serde(default)]
    pub policy: Option<String>,
    /// Its number in the policy, from 1.
    pub number: usize,
    /// Its name, if it has one.
    pub sid: Option<String>,
    /// The line of the policy where it begins.
    pub line: usize,
    /// `Allow` or `Deny`.
    pub effect: String,
    /// Whether it is for the request.
    pub applies: bool,
    /// Why it is not.
    pub mismatch: Option<String>,
    /// Condition keys that were not given, and that decide whether it applies.
    #[serde(default)]
    pub depends_on: Vec<String>,
}

/// What a bucket allows to requests without a signature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PublicAccess {
    /// The answer in a line.
    pub summary: String,
    /// What is allowed, and then the denials that limit it. Empty: the policy and the bucket's ACL allow nothing.
    pub rules: Vec<PublicRule>,
    /// Whether an object's own ACL can make it public too.
    pub honours_acls: bool,
    /// Which part of the public access block defeats a public policy, in a sentence.
    pub blocked_by: Option<String>,
}

/// What a statement or the bucket's ACL allows or denies for one resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PublicRule {
    /// The statement's place in the policy, from 0; `None`: the ACL.
    pub statement: Option<usize>,
    /// Whether it denies.
    pub is_denial: bool,
    /// Such as `GetObject`.
    pub actions: Vec<String>,
    /// As the policy writes it. For a `NotResource`, `anything but` and its resources.
    pub resource: String,
    /// What a request must fulfil: each is a key, an operator and its values.
    pub conditions: Vec<String>,
    /// All that, for people.
    pub sentence: String,
}
