//! What the caller may do, so that a client offers nothing else. These answers grant nothing: each request is still checked.

use crate::caller::{Caller, token_key};
use crate::error::ApiError;
use crate::{AdminState, bucket_lookup, policy};
use ringfort_access::authorization::identity::{self, IdentityDecision};
use ringfort_access::authorization::{Permission, RequestFacts};
use ringfort_admin_api::endpoints;
use ringfort_admin_api::policy::ExplainRequest;
use ringfort_catalog::{AccessKey, Bucket};
use ringfort_policy::{Context, Request, ResourceType};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use utoipa::{IntoParams, ToSchema};

const S3_ARN: &str = "arn:aws:s3:::";
/// How many keys are tried for each action on objects.
const SAMPLES_MAX: usize = 16;
/// How many places are looked up.
const PLACES_MAX: usize = 100;

endpoints! {
    /// Lists the S3 actions that the caller can be allowed in a bucket.
    pub(crate) GetPermissions(name): GET "/admin/v1/buckets/{name}/permissions",
        query: PermissionsQuery, response: Permissions;

    /// Lists the buckets and folders that the caller's own key or policies name, and that it may list.
    pub(crate) GetPlaces: GET "/admin/v1/session/places",
        response: Places;
}

#[derive(Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct PermissionsQuery {
    /// The folder or the object that actions on objects are tried on.
    #[serde(default)]
    prefix: String,
}

/// What the caller can be allowed.
#[derive(Serialize, ToSchema)]
pub(crate) struct Permissions {
    /// Such as `s3:PutObject`. It includes actions that hold only for some keys, headers or tags.
    actions: Vec<String>,
    /// Rises with the bucket's settings, except its tags. A change of them with this value in `x-ringfort-if-generation` is refused
    /// once it has risen.
    generation: String,
}

/// Where a caller who may not list all buckets can start.
#[derive(Serialize, ToSchema)]
pub(crate) struct Places {
    /// Such as `photos/` or `homes/alice/`; at most 100.
    places: Vec<String>,
    /// Whether it may create a bucket, at least with some names.
    may_create_buckets: bool,
}

pub(crate) async fn in_bucket(
    state: AdminState,
    caller: Caller,
    GetPermissions { name, query }: GetPermissions,
) -> Result<Permissions, ApiError> {
    if query.prefix.len() > 1024 {
        return Err(ApiError::invalid("a prefix has at most 1,024 bytes"));
    }
    let bucket = state.catalog.require_bucket(&name).await?;
    let key = caller.key.clone();
    let key = key.unwrap_or_else(|| token_key(Some(&bucket.owner)));
    let facts = caller.client.facts(&state, &key);
    let samples = sample_keys(&facts, &key, &bucket, &query.prefix);
    let actions = Permission::ALL.iter().filter_map(|permission| {
        let action = format!("s3:{}", permission.name());
        let can_allow = |key: Option<&String>| {
            let request = ExplainRequest {
                action: action.clone(),
                key: key.cloned(),
                ..ExplainRequest::default()
            };
            policy::can_allow(&facts, &bucket, &request)
        };
        let is_possible = match permission.resource() {
            ResourceType::Object => samples.iter().map(Some).any(can_allow),
            _ => can_allow(None),
        };
        is_possible.then_some(action)
    });
    Ok(Permissions {
        actions: actions.collect(),
        generation: bucket.reference.generation.0.to_string(),
    })
}

/// Keys that stand for all with this prefix. A pattern such as `*.jpg` matches its own text, so it stands for itself.
fn sample_keys(
    facts: &RequestFacts<'_>,
    key: &AccessKey,
    bucket: &Bucket,
    prefix: &str,
) -> Vec<String> {
    let context = facts.context(bucket);
    let mut named = own_resources(key, &context);
    if let Some(policy) = &bucket.policy {
        named.extend(policy.rules.allowed_resources(&context));
    }
    let patterns = named.iter().filter_map(|it| Some(it.split_once('/')?.1));
    let patterns = patterns.filter_map(|it| match it.starts_with(prefix) {
        true => Some(it.to_owned()),
        false => it.rfind('*').map(|at| format!("{prefix}{}", &it[at..])),
    });
    let mut samples = vec![format!("{prefix}*")];
    samples.extend(Some(prefix.to_owned()).filter(|it| !it.is_empty()));
    samples.extend(patterns.take(SAMPLES_MAX));
    samples
}

pub(crate) async fn places(
    state: AdminState,
    caller: Caller,
    _: GetPlaces,
) -> Result<Places, ApiError> {
    let mut places = Vec::new();
    let Some(key) = caller.key.as_deref() else {
        return Ok(Places {
            places,
            may_create_buckets: true,
        });
    };
    let facts = caller.client.facts(&state, key);
    let context = facts.context_in(&key.owner);
    let resources = own_resources(key, &context);
    let named = resources.iter().filter_map(|it| it.strip_prefix(S3_ARN));
    let named = named.chain(key.buckets.iter().flatten().map(String::as_str));
    let named: BTreeSet<_> = named.map(split_place).collect();
    let mut names = named
        .iter()
        .map(|(name, _)| *name)
        .take(PLACES_MAX)
        .chain(["*"]);
    let may_create_buckets = names.any(|name| may_create(key, &context, name));
    for (name, folder) in named.into_iter().take(PLACES_MAX) {
        // A name with a wildcard is no bucket's, so this reveals no name that the policies do not spell out.
        let Some(bucket) = bucket_lookup::lookup(&state, name).await? else {
            continue;
        };
        let conditions = [("s3:prefix", folder), ("s3:delimiter", "/")];
        let listing = ExplainRequest {
            action: "s3:ListBucket".to_owned(),
            conditions: conditions
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
            ..ExplainRequest::default()
        };
        if policy::allows_request(&facts, &bucket, &listing) {
            places.push(format!("{name}/{folder}"));
        }
    }
    Ok(Places {
        places,
        may_create_buckets,
    })
}

fn may_create(key: &AccessKey, context: &Context, name: &str) -> bool {
    let resource = format!("{S3_ARN}{name}");
    let request = Request::new("s3:CreateBucket", &resource, context);
    match identity::ask(key, &request) {
        IdentityDecision::Allowed(_) => true,
        IdentityDecision::ByRole => identity::may_create(key, name),
        IdentityDecision::Denied(_) | IdentityDecision::Silent | IdentityDecision::Outside(_) => {
            false
        }
    }
}

/// The bucket of a pattern, and the folder before its first wildcard.
fn split_place(pattern: &str) -> (&str, &str) {
    let (bucket, key) = pattern.split_once('/').unwrap_or((pattern, ""));
    let fixed = &key[..key.find(['*', '?']).unwrap_or(key.len())];
    (bucket, &fixed[..fixed.rfind('/').map_or(0, |at| at + 1)])
}

fn own_resources(key: &AccessKey, context: &Context) -> BTreeSet<String> {
    let own = identity::principal_of(key).into_iter();
    own.flat_map(|it| it.policies.iter().chain(&it.limits))
        .flat_map(|it| it.rules.allowed_resources(context))
        .collect()
}
