//! Checks a policy without storing it.

use crate::bucket_lookup::lookup;
use crate::caller::Caller;
use crate::error::ApiError;
use crate::policy::may_see;
use crate::{AdminState, public_access};
use ringfort_admin_api::endpoints;
use ringfort_admin_api::policy::PublicAccess;
use ringfort_catalog::BucketPolicy;
use ringfort_policy::{Policy, PolicyError};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::ToSchema;

/// A policy to check.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ValidatePolicy {
    kind: PolicyKind,
    /// Needed for a bucket policy.
    bucket: Option<String>,
    document: String,
}

/// What a policy is for.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum PolicyKind {
    Bucket,
    Identity,
    Trust,
}

/// What is wrong with a policy. Its principals are looked up only when it is stored.
#[derive(Default, Serialize, ToSchema)]
pub(crate) struct PolicyValidation {
    /// Reasons for which it would be refused.
    errors: Vec<PolicyDiagnostic>,
    /// Probable mistakes.
    warnings: Vec<PolicyDiagnostic>,
    /// Whether it would make its bucket public.
    is_public: bool,
    /// What its bucket would allow without signing in; `None`: the caller may not read that bucket's policy.
    public_access: Option<PublicAccess>,
}

/// A problem and its position.
#[derive(Serialize, ToSchema)]
struct PolicyDiagnostic {
    message: String,
    /// From 1.
    line: usize,
    /// In characters, from 1.
    column: usize,
}

impl From<PolicyError> for PolicyDiagnostic {
    fn from(error: PolicyError) -> Self {
        Self {
            message: error.message,
            line: error.line,
            column: error.column,
        }
    }
}

endpoints! {
    /// Checks a policy without storing it.
    pub(crate) PostPolicyValidation: POST "/admin/v1/policy/validate",
        body: ValidatePolicy, response: PolicyValidation;
}

pub(crate) async fn validate(
    state: AdminState,
    caller: Caller,
    PostPolicyValidation { body: request }: PostPolicyValidation,
) -> Result<PolicyValidation, ApiError> {
    let parsed = match (request.kind, &request.bucket) {
        (PolicyKind::Bucket, Some(bucket)) => Policy::parse(&request.document, bucket),
        (PolicyKind::Bucket, None) => {
            return Err(ApiError::invalid("a bucket policy needs the bucket's name"));
        }
        (PolicyKind::Identity, _) => Policy::parse_of_identity(&request.document),
        (PolicyKind::Trust, _) => Policy::parse_trust(&request.document),
    };
    let policy = match parsed {
        Ok(policy) => policy,
        Err(error) => {
            return Ok(PolicyValidation {
                errors: vec![error.into()],
                ..PolicyValidation::default()
            });
        }
    };
    let is_public = request.kind == PolicyKind::Bucket && policy.is_public();
    let bucket = match &request.bucket {
        Some(name) if request.kind == PolicyKind::Bucket => lookup(&state, name).await?,
        _ => None,
    };
    // Another account must learn nothing about the stored policy.
    let key = caller.key.as_deref();
    let own = (bucket.as_ref()).filter(|it| key.is_none_or(|key| key.owner == it.owner));
    let stored = own.and_then(|it| it.policy.as_ref());
    let dead_denial = policy.new_dead_denial(stored.map(|it| &it.rules)).cloned();

    let bucket = bucket.filter(|it| may_see(&state, &caller, it, "s3:GetBucketPolicy"));
    let public_access = bucket.map(Arc::unwrap_or_clone).map(|mut draft| {
        let (text, rules) = (request.document, policy.clone());
        draft.policy = Some(Arc::new(BucketPolicy { text, rules }));
        public_access::describe(&state, &caller, &draft)
    });
    let diagnostics = policy.diagnostics;
    Ok(PolicyValidation {
        errors: diagnostics
            .unsafe_statement
            .into_iter()
            .chain(dead_denial)
            .map(Into::into)
            .collect(),
        warnings: diagnostics.warnings.into_iter().map(Into::into).collect(),
        is_public,
        public_access,
    })
}
