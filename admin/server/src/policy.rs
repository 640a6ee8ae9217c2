//! Explains who may do what with a bucket. Changes nothing and reads no object.

use crate::AdminState;
use crate::caller::{Caller, token_key};
use crate::error::ApiError;
use crate::people::why_paused;
use axum::http::HeaderMap;
use ringfort_access::authorization::identity::{self, StatementPosition};
use ringfort_access::authorization::{
    AccessList, AccessRequest, Decision, Permission, RequestFacts, decide, granted, judge,
    request_to,
};
use ringfort_admin_api::figures::moment;
use ringfort_admin_api::policy::{
    ExplainRequest, ExplainedStatement, Explanation, PostExplain, PostExplainSelf,
};
use ringfort_admin_api::rights::Right;
use ringfort_catalog::{
    AccessKey, Bucket, CatalogError, IdentityKind, IdentityRef, NamedPolicy, check_key_id,
};
use ringfort_objects::System;
use ringfort_policy::{Effect, Policy, Request, ResourceType, Statement};
use ringfort_ring::register::lock::Held;
use ringfort_s3::access_list::allows::is_by_object;
use ringfort_s3::names::VersionId;
use ringfort_s3::object_lock::mode_name;
use ringfort_s3::origin::Origin;
use ringfort_s3::sigv4::SignatureInfo;
use ringfort_types::id::ObjectKey;
use ringfort_types::locks::lock;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The condition keys whose values are known only from the requester's own connection.
const CONNECTION_KEYS: [&str; 4] = [
    "aws:sourceip",
    "aws:securetransport",
    "aws:referer",
    "aws:useragent",
];
const VERSION_KEY: &str = "s3:versionid";

pub(crate) async fn explain(
    state: AdminState,
    caller: Caller,
    PostExplain { name, body }: PostExplain,
) -> Result<Explanation, ApiError> {
    let bucket = state.catalog.require_bucket(&name).await?;
    let body = with_stored_key(&state, body).await?;
    let requester = match (&body.access_key, &body.user) {
        (None, None) => None,
        (Some(id), None) => Some(key_by_id(&state, id).await?),
        (None, Some(user)) => Some(key_of_user(&state, &bucket.owner, user).await?),
        (Some(_), Some(_)) => {
            return Err(ApiError::invalid("give an access key or a user, not both"));
        }
    };
    if let Some(key) = &requester {
        caller.require_for(Right::ReadAccounts, &key.owner)?;
    }
    let facts = RequestFacts {
        requester: requester.as_deref(),
        signing: SignatureInfo::default(),
        is_presigned: false,
        is_form: false,
        headers: &HeaderMap::new(),
        origin: Origin::default(),
        now_ms: state.now_ms(),
        region: &bucket.region,
    };
    let mut explained = evaluate(&facts, &bucket, &body, true, &CONNECTION_KEYS)?;
    if let Some(key) = requester.as_deref().filter(|it| !it.works_at(facts.now_ms)) {
        let why = match key.principal.as_ref().and_then(|it| it.person.as_deref()) {
            _ if key.terms.is_inactive => "the access key is disabled".to_owned(),
            Some(person) if key.terms.hold_at(facts.now_ms) => why_paused(person),
            _ => "the access key has expired".to_owned(),
        };
        deny(&mut explained, &why);
    }
    with_lock(&state, &bucket, &body, true, explained).await
}

fn deny(explained: &mut Explanation, why: &str) {
    explained.reason = format!("{why}; apart from that, {}", explained.reason);
    (explained.is_allowed, explained.depends_on) = (false, Vec::new());
}

/// Denies the deletion of a locked version, which the condition `s3:versionid` names.
async fn with_lock(
    state: &AdminState,
    bucket: &Bucket,
    request: &ExplainRequest,
    shows_lock: bool,
    mut explained: Explanation,
) -> Result<Explanation, ApiError> {
    let deletes = Permission::find(&request.action) == Some(Permission::DeleteObjectVersion);
    let key = request.key.as_deref().and_then(ObjectKey::parse);
    let Some(key) = key.filter(|_| deletes && explained.is_allowed && bucket.lock.is_some()) else {
        return Ok(explained);
    };
    let mut conditions = request.conditions.iter();
    let id = conditions.find(|(name, _)| name.eq_ignore_ascii_case(VERSION_KEY));
    let Some(id) = id.and_then(|(_, id)| VersionId::parse(id).ok()) else {
        explained.depends_on.push(VERSION_KEY.to_owned());
        return Ok(explained);
    };

    let objects = state.objects();
    let object = objects.object(&System, bucket, &key);
    let found = object.find_if_present(&id, false).await;
    let found = found.map_err(|error| ApiError::unavailable(error.describe()))?;
    let lock = found.map_or_else(Default::default, |it| lock(&it.head.extensions));
    let why = match (lock.removal(state.now_ms()), lock.retention) {
        (Ok(_), _) => return Ok(explained),
        (Err(Held::Hold), _) if shows_lock => "the version is under a legal hold".to_owned(),
        (_, Some(held)) if shows_lock => {
            let (mode, end) = (mode_name(held.mode), moment(held.until_ms));
            format!("the version is locked in {mode} mode until {end}")
        }
        _ => "object lock protects the version".to_owned(),
    };
    deny(&mut explained, &why);
    Ok(explained)
}

/// An access key, even if it does not work now.
async fn key_by_id(state: &AdminState, id: &str) -> Result<Arc<AccessKey>, CatalogError> {
    let catalog = &state.catalog;
    if let Some(key) = catalog.access_key(id).await? {
        return Ok(key);
    }
    check_key_id(id).map_err(|_| CatalogError::NoSuchKey)?;
    let stored = catalog.stored_key(id).await?;
    let key = catalog
        .with_principal(stored.ok_or(CatalogError::NoSuchKey)?)
        .await?;
    key.map(Arc::new).ok_or(CatalogError::NoSuchKey)
}

pub(crate) async fn explain_self(
    state: AdminState,
    caller: Caller,
    PostExplainSelf { name, body }: PostExplainSelf,
) -> Result<Explanation, ApiError> {
    if body.access_key.is_some() || body.user.is_some() {
        return Err(ApiError::invalid(
            "this route explains the caller's own requests: give no access key or user",
        ));
    }
    let bucket = state.catalog.require_bucket(&name).await?;
    let body = with_stored_key(&state, body).await?;
    let key = caller
        .key
        .clone()
        .unwrap_or_else(|| token_key(Some(&bucket.owner)));
    let facts = caller.client.facts(&state, &key);
    let shows_policy = allows(&facts, &bucket, "s3:GetBucketPolicy");
    if !shows_policy
        && !body
            .conditions
            .iter()
            .all(|(key, _)| key.starts_with("s3:"))
    {
        return Err(ApiError::access_denied(
            "trying conditions other than s3:… needs s3:GetBucketPolicy",
        ));
    }
    let explained = evaluate(&facts, &bucket, &body, shows_policy, &[])?;
    let mut reading = body.clone();
    "s3:GetObjectRetention".clone_into(&mut reading.action);
    let shows_lock = allows_request(&facts, &bucket, &reading);
    with_lock(&state, &bucket, &body, shows_lock, explained).await
}

/// Refuses a request that no client can send. Policies judge a key as it is stored, which may be without its leading slashes.
async fn with_stored_key(
    state: &AdminState,
    request: ExplainRequest,
) -> Result<ExplainRequest, ApiError> {
    let typed = request.key.as_deref().unwrap_or_default();
    let resource = Permission::find(&request.action).map(Permission::resource);
    if resource.is_some_and(|it| (it == ResourceType::Object) == typed.is_empty()) {
        let why = "an action on objects needs a key, and one on the bucket itself takes none";
        return Err(ApiError::invalid(why));
    }
    let stored = state.catalog.without_dropped_slash(typed).await?;
    let key = (!typed.is_empty()).then(|| stored.unwrap_or(typed).to_owned());
    Ok(ExplainRequest { key, ..request })
}

/// Whether the caller may learn what this S3 action shows about the bucket.
pub(crate) fn may_see(state: &AdminState, caller: &Caller, bucket: &Bucket, action: &str) -> bool {
    let is_allowed = |key| allows(&caller.client.facts(state, key), bucket, action);
    caller.has(Right::ReadAccounts) || caller.key.as_deref().is_none_or(is_allowed)
}

/// Whether the requester has an S3 permission for the bucket itself.
pub(crate) fn allows(facts: &RequestFacts<'_>, bucket: &Bucket, action: &str) -> bool {
    let request = ExplainRequest {
        action: action.to_owned(),
        ..ExplainRequest::default()
    };
    allows_request(facts, bucket, &request)
}

/// Whether the requester may make this request. It must be one that no object's ACL decides.
pub(crate) fn allows_request(
    facts: &RequestFacts<'_>,
    bucket: &Bucket,
    request: &ExplainRequest,
) -> bool {
    evaluate(facts, bucket, request, false, &[]).is_ok_and(|explanation| explanation.is_allowed)
}

/// Whether the request is allowed, or can be with the right headers, tags or object ACL.
pub(crate) fn can_allow(
    facts: &RequestFacts<'_>,
    bucket: &Bucket,
    request: &ExplainRequest,
) -> bool {
    let is_by_acl = bucket.sharing.has_lists()
        && request.key.is_some()
        && is_by_object(request.action.trim_start_matches("s3:"));
    let explained = evaluate(facts, bucket, request, false, &[]);
    is_by_acl || explained.is_ok_and(|it| it.is_allowed || !it.depends_on.is_empty())
}

/// What any plain access key of the user would be.
async fn key_of_user(
    state: &AdminState,
    account: &str,
    name: &str,
) -> Result<Arc<AccessKey>, ApiError> {
    let user = state
        .catalog
        .identity(account, IdentityKind::User, name)
        .await?;
    let mut key = Arc::unwrap_or_clone(token_key(Some(account)));
    key.terms.user = Some(IdentityRef {
        name: user.name,
        id: user.id,
    });
    let key = state.catalog.with_principal(key).await?;
    Ok(Arc::new(key.ok_or(CatalogError::NoSuchKey)?))
}

/// `shows_policy`: whether the explanation may quote the bucket's policy. `unknown_keys`: those that `facts` only guess.
fn evaluate(
    facts: &RequestFacts<'_>,
    bucket: &Bucket,
    request: &ExplainRequest,
    shows_policy: bool,
    unknown_keys: &[&str],
) -> Result<Explanation, ApiError> {
    let requester = facts.requester;
    let permission = Permission::find(&request.action).ok_or_else(|| {
        ApiError::invalid(format!(
            "no request needs the action {:?}; there are s3:GetObject, s3:PutObject and s3:ListBucket, for example",
            request.action
        ))
    })?;
    let mut values = facts.context(bucket);
    for (key, _) in &request.conditions {
        values.remove(key);
    }
    for (key, value) in &request.conditions {
        values.add(key, value.as_str());
    }
    let asked = request_to(permission, bucket, request.key.as_deref());
    let asked = asked.with(requester, &values);
    let rules = bucket.policy.as_ref().map(|policy| &policy.rules);
    let (policy, own) = judge(bucket, requester, &asked);
    let is_by_list_of_object =
        bucket.sharing.has_lists() && request.key.is_some() && is_by_object(permission.name());
    let decision = decide(&AccessRequest {
        requester,
        permission,
        bucket,
        policy,
        own,
        access_list: &AccessList {
            owner: &bucket.owner,
            granted: if is_by_list_of_object {
                Vec::new()
            } else {
                granted(bucket, &bucket.sharing.list, false, requester)
            },
        },
    });
    let mut reason = reason(decision, rules.filter(|_| shows_policy), requester);
    if is_by_list_of_object && is_open(decision) {
        reason.push_str("; the object's ACL was not read, and can change this");
    }
    // Nearly all of S3's own keys come from the request's headers or from the object.
    let is_unknown = |key: &str| {
        let mut given = request.conditions.iter();
        (unknown_keys.contains(&key) || key.starts_with("s3:") && key != "s3:resourceaccount")
            && !given.any(|(name, _)| name.eq_ignore_ascii_case(key))
    };
    let explain = |policy: Option<&str>, statements: &[Statement]| {
        let numbered = statements.iter().enumerate();
        let explained = numbered.map(|(index, it)| ExplainedStatement {
            depends_on: it.depends_on(&asked, &is_unknown),
            ..explain_one(policy, index, it, &asked)
        });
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
    let depends_on = deciding_keys(decision, &statements, shows_policy);
    statements.retain(|it| shows_policy || it.policy.is_some());
    Ok(Explanation {
        is_allowed: decision.is_allowed(),
        reason,
        depends_on,
        statements,
    })
}

/// The unknown condition keys that can reverse a decision.
fn deciding_keys(
    decision: Decision,
    statements: &[ExplainedStatement],
    shows_policy: bool,
) -> Vec<String> {
    let is_sure_deny =
        |it: &ExplainedStatement| it.effect == "Deny" && it.applies && it.depends_on.is_empty();
    if matches!(decision, Decision::AllowedToOwner) || statements.iter().any(is_sure_deny) {
        return Vec::new();
    }
    let supports =
        |it: &&ExplainedStatement| decision.is_allowed() == ((it.effect == "Allow") == it.applies);
    let keys = statements
        .iter()
        .filter(supports)
        .flat_map(|it| &it.depends_on);
    // The name of a tag is part of the policy's text.
    let keys = keys.map(|key| match key.split_once('/') {
        Some((kind, _)) if !shows_policy => kind.to_owned(),
        _ => key.clone(),
    });
    keys.collect::<BTreeSet<_>>().into_iter().collect()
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
        depends_on: Vec::new(),
    }
}

fn reason(decision: Decision, rules: Option<&Policy>, requester: Option<&AccessKey>) -> String {
    let name = |policy: &str, statements: &[Statement], index: usize| {
        let statement = statements.get(index);
        let (sid, line) = statement.map_or((None, 0), |it| (it.sid.as_deref(), it.line));
        let sid = sid.map(|sid| format!("{sid:?}, ")).unwrap_or_default();
        format!("statement {} of {policy} ({sid}line {line})", index + 1)
    };
    let named = |index: usize| match rules {
        Some(rules) => name("the bucket's policy", &rules.statements, index),
        None => "the bucket's policy".to_owned(),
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
