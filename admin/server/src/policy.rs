//! Explains who may do what with a bucket. Changes nothing and reads no object.

use super::Context;
use super::problem::{Body, ProblemAnswer};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use ringfort_access::authorization::identity::{self, IdentityDecision, StatementPosition};
use ringfort_access::authorization::{
    AccessList, AccessRequest, Decision, Permission, RequestFacts, decide, granted, request_to,
};
use ringfort_admin::policy::{ExplainRequest, ExplainedStatement, Explanation};
use ringfort_catalog::{AccessKey, Bucket, CatalogError, NamedPolicy};
use ringfort_policy::{Effect, Request, Statement, Verdict};
use ringfort_s3::access_list::allows::is_by_object;
use ringfort_s3::names::BucketName;
use ringfort_s3::sigv4::SignatureInfo;

pub(super) async fn explain(
    State(context): State<Context>,
    Path(name): Path<String>,
    Body(request): Body<ExplainRequest>,
) -> Result<Json<Explanation>, ProblemAnswer> {
    let catalog = &context.catalog;
    let name = BucketName::parse(&name).map_err(|_| CatalogError::NoSuchBucket)?;
    let bucket = catalog.bucket_fresh(&name).await?;
    let bucket = bucket.ok_or(CatalogError::NoSuchBucket)?;
    let requester = match &request.access_key {
        None => None,
        Some(id) => Some(
            catalog
                .access_key(id)
                .await?
                .ok_or(CatalogError::NoSuchKey)?,
        ),
    };
    let requester = requester.as_deref();
    let permission = Permission::find(&request.action).ok_or_else(|| {
        ProblemAnswer::new(
            StatusCode::BAD_REQUEST,
            "Invalid",
            format!(
                "no request needs the action {:?}; there are s3:GetObject, s3:PutObject and s3:ListBucket, for example",
                request.action
            ),
        )
    })?;
    let facts = RequestFacts {
        requester,
        signing: SignatureInfo::default(),
        is_presigned: false,
        is_form: false,
        headers: &HeaderMap::new(),
        address: None,
        is_encrypted: false,
        now_ms: context.coordinator.environment().now_ms(),
        region: &bucket.region,
    };
    let mut values = facts.context(&bucket);
    for (key, _) in &request.conditions {
        values.remove(key);
    }
    for (key, value) in &request.conditions {
        values.add(key, value.as_str());
    }
    let asked = request_to(permission, &bucket, request.key.as_deref());
    let asked = asked.with(requester, &values);
    let rules = bucket.policy.as_ref().map(|policy| &policy.rules);
    let is_by_list_of_object =
        bucket.sharing.has_lists() && request.key.is_some() && is_by_object(permission.name);
    let decision = decide(&AccessRequest {
        requester,
        permission,
        bucket: &bucket,
        policy: rules.map_or(Verdict::Silent, |rules| rules.judge(&asked)),
        own: requester.map_or(IdentityDecision::ByRole, |key| identity::ask(key, &asked)),
        access_list: &AccessList {
            owner: &bucket.owner,
            granted: match is_by_list_of_object {
                true => Vec::new(),
                false => granted(&bucket, &bucket.sharing.list, false, requester),
            },
        },
    });
    let mut reason = reason(decision, &bucket, requester);
    if is_by_list_of_object && is_open(decision) {
        reason.push_str("; the object's ACL was not read, and can change this");
    }
    let explain = |policy: Option<&str>, statements: &[Statement]| {
        let numbered = statements.iter().enumerate();
        let explained = numbered.map(|(index, it)| explain_one(policy, index, it, &asked));
        explained.collect::<Vec<_>>()
    };
    let mut statements = explain(None, rules.map_or(&[], |rules| &rules.statements));
    let own = requester.and_then(identity::principal_of);
    let own: Vec<&NamedPolicy> = own
        .into_iter()
        .flat_map(|own| own.policies.iter().chain(&own.limits))
        .collect();
    for named in own {
        statements.extend(explain(Some(&named.name), &named.rules.statements));
    }
    Ok(Json(Explanation {
        is_allowed: decision.is_allowed(),
        reason,
        statements,
    }))
}

/// Whether an object's owner or its access list could still change the decision.
const fn is_open(decision: Decision) -> bool {
    matches!(
        decision,
        Decision::AllowedByKey
            | Decision::AllowedByOwn(_)
            | Decision::AllowedByPolicy(_)
            | Decision::NotAllowed
    )
}

fn explain_one(
    policy: Option<&str>,
    index: usize,
    statement: &Statement,
    asked: &Request<'_>,
) -> ExplainedStatement {
    let mismatch = statement.test(asked).err();
    ExplainedStatement {
        policy: policy.map(str::to_owned),
        number: index + 1,
        sid: statement.sid.clone(),
        line: statement.line,
        effect: match statement.effect {
            Effect::Allow => "Allow".to_owned(),
            Effect::Deny => "Deny".to_owned(),
        },
        applies: mismatch.is_none(),
        mismatch: mismatch.map(|mismatch| mismatch.to_string()),
    }
}

fn reason(decision: Decision, bucket: &Bucket, requester: Option<&AccessKey>) -> String {
    let name = |policy: &str, statements: &[Statement], index: usize| {
        let statement = statements.get(index);
        let (sid, line) = statement.map_or((None, 0), |it| (it.sid.as_deref(), it.line));
        let sid = sid.map(|sid| format!("{sid:?}, ")).unwrap_or_default();
        format!("statement {} of {policy} ({sid}line {line})", index + 1)
    };
    let named = |index: usize| {
        let policy = bucket.policy.as_ref();
        let statements = policy.map_or(&[][..], |policy| &policy.rules.statements);
        name("the bucket's policy", statements, index)
    };
    let own_policy = |is_limit: bool, index: usize| -> Option<&NamedPolicy> {
        let own = requester.and_then(identity::principal_of)?;
        let policies = if is_limit { &own.limits } else { &own.policies };
        policies.get(index)
    };
    let own = |place: StatementPosition| {
        let policy = own_policy(place.is_limit, place.policy);
        policy.map_or_else(String::new, |policy| {
            name(&policy.name, &policy.rules.statements, place.statement)
        })
    };
    match decision {
        Decision::AllowedByKey => "the access key's own rights allow it".to_owned(),
        Decision::AllowedByOwn(place) => format!("{} allows it", own(place)),
        Decision::DeniedByOwn(place) => format!("{} denies it", own(place)),
        Decision::OutsideLimit(limit) => {
            let policy = own_policy(true, limit).map_or("", |policy| &policy.name);
            format!("{policy} does not allow it")
        }
        Decision::AllowedToOwner => {
            "administrators of the bucket's account can always change its policy".to_owned()
        }
        Decision::AllowedByPolicy(index) => format!("{} allows it", named(index)),
        Decision::AllowedByList => "an access list allows it".to_owned(),
        Decision::DeniedByPolicy(index) => format!("{} denies it", named(index)),
        Decision::DeniedByKey => {
            "the access key's role or its list of buckets does not allow it".to_owned()
        }
        Decision::Blocked(index) => format!(
            "{} allows it, but the public access block restricts the bucket to its account",
            named(index)
        ),
        Decision::OwnersOnly(index) => format!(
            "{} allows it, but only the bucket's account can do this",
            named(index)
        ),
        Decision::NotAllowed => "nothing allows it".to_owned(),
    }
}
