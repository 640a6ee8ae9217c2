//! Who may do what with a bucket, and why.

use crate::client::{AdminClient, AdminError, segment};
use crate::message::BUCKETS_PATH;
use http::Method;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What follows a bucket's path for an explanation.
pub const EXPLAIN_PATH: &str = "policy/explain";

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
}

impl AdminClient {
    /// Explains who may do what with a bucket.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn explain_policy(
        &self,
        bucket: &str,
        request: &ExplainRequest,
    ) -> Result<Explanation, AdminError> {
        let path = format!("{BUCKETS_PATH}/{}/{EXPLAIN_PATH}", segment(bucket));
        self.call(Method::POST, &path, Some(request)).await
    }
}
