//! What a bucket allows to requests without a signature, in sentences. The policy's own evaluator decides what a statement covers.
//!
//! A request succeeds only if a grant covers it, and no denial does. Where it is uncertain whether a statement applies, a grant is
//! listed, and a denial removes no grant. No object's ACL is read.

use crate::AdminState;
use crate::caller::{Caller, token_key};
use ringfort_access::authorization::{Permission, granted, is_restricted};
use ringfort_admin_api::policy::{PublicAccess, PublicRule};
use ringfort_catalog::Bucket;
use ringfort_policy::{Audience, Context, Effect, Mismatch, Request, ResourceType, Statement};
use serde_json::Value;

const ARN: &str = "arn:aws:s3:::";
/// How the resource of a rule for a `NotResource` begins.
const NEGATED: &str = "anything but ";
const VERBS: [(&str, &str); 4] = [
    ("GetObject", "download"),
    ("ListBucket", "list"),
    ("PutObject", "upload"),
    ("DeleteObject", "delete"),
];
/// How the condition keys begin whose values are the same in all requests without a signature.
const FIXED_KEYS: [&str; 3] = ["aws:principal", "aws:userid", "aws:username"];
const RESTRICTED: &str = "The public access block restricts a public policy (RestrictPublicBuckets), so only the bucket's account has access.";

pub(crate) fn describe(state: &AdminState, caller: &Caller, bucket: &Bucket) -> PublicAccess {
    let by_acl = granted(bucket, &bucket.sharing.list, false, None);
    let mut rules = Vec::from(["", "/*"].map(|objects| PublicRule {
        resource: format!("{ARN}{}{objects}", bucket.name.as_str()),
        actions: by_acl.iter().map(|it| (*it).to_owned()).collect(),
        ..PublicRule::default()
    }));
    if let Some(stored) = &bucket.policy {
        let anybody = token_key(None);
        let mut facts = caller.client.facts(state, &anybody);
        facts.requester = None;
        let document: Value = serde_json::from_str(&stored.text).unwrap_or_default();
        let written = listed(&document["Statement"]);
        for (index, both) in stored.rules.statements.iter().zip(written).enumerate() {
            rules.extend(rules_of(index, both, &facts.context(bucket)));
        }
    }

    let is_shut = is_restricted(bucket);
    let mut denials = Vec::from_iter(rules.extract_if(.., |it| it.is_denial));
    for grant in &mut rules {
        grant.actions.retain(|it| fits(it, &grant.resource));
        for denial in denials.iter().filter(|it| covers(it, &grant.resource)) {
            grant.actions.retain(|it| !denial.actions.contains(it));
        }
    }
    rules.retain(|it| !it.actions.is_empty() && !is_shut);
    let is_granted = |action: &String| rules.iter().any(|it| it.actions.contains(action));
    denials.retain_mut(|it| {
        (it.actions).retain(|action| is_granted(action) && fits(action, &it.resource));
        !it.actions.is_empty()
    });

    let honours_acls = bucket.sharing.has_lists() && !bucket.access_block().ignore_acls && !is_shut;
    let summary = match &rules[..] {
        [] if honours_acls => "Single objects may be public",
        [] => "This bucket is private",
        all if all.iter().any(|it| it.conditions.is_empty()) => "This bucket is public",
        _ => "This bucket is public under conditions",
    };
    PublicAccess {
        summary: summary.to_owned(),
        rules: rules.into_iter().chain(denials).map(in_words).collect(),
        honours_acls,
        blocked_by: is_shut.then(|| RESTRICTED.to_owned()),
    }
}

/// One rule for each resource of a statement, or one for its whole `NotResource`.
fn rules_of(index: usize, both: (&Statement, &Value), context: &Context) -> Vec<PublicRule> {
    let (statement, written) = both;
    let mut resources = texts(&written["Resource"]);
    // A request without a signature has no user name, so such a pattern matches nothing.
    resources.retain(|it| !it.contains("${aws:username}"));
    if let Some(excepted) = written.get("NotResource") {
        resources = vec![NEGATED.to_owned() + &texts(excepted).join(" and ")];
    }

    // A pattern matches its own text, unless it is negated or has variables. Then no condition counts as decided.
    let resource = resources.first().map_or("", String::as_str);
    let is_plain = !resource.starts_with(NEGATED) && !resource.contains("${");
    let varies = |key: &str| !is_plain || !FIXED_KEYS.iter().any(|it| key.starts_with(it));
    let applies = |permission: &&Permission| {
        let asked = Request {
            caller: None,
            action: &format!("s3:{}", permission.name()),
            resource,
            context,
        };
        permission.audience() == Audience::Anyone
            && (matches!(statement.test(&asked), Ok(_) | Err(Mismatch::Resource))
                || !statement.depends_on(&asked, &varies).is_empty())
    };
    let permissions = Vec::from_iter(Permission::ALL.iter().filter(applies));

    let mut conditions = Vec::new();
    for (operator, keys) in written["Condition"].as_object().into_iter().flatten() {
        let keys = keys.as_object().into_iter().flatten();
        for (key, values) in keys.filter(|(key, _)| varies(&key.to_lowercase())) {
            conditions.push(format!("{key} {operator} {}", texts(values).join(", ")));
        }
    }
    let rule = |resource| PublicRule {
        statement: Some(index),
        is_denial: statement.effect == Effect::Deny,
        actions: permissions.iter().map(|it| it.name().to_owned()).collect(),
        resource,
        conditions: conditions.clone(),
        sentence: String::new(),
    };
    resources.iter().cloned().map(rule).collect()
}

fn listed(value: &Value) -> &[Value] {
    (value.as_array()).map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn texts(value: &Value) -> Vec<String> {
    let text = |it: &Value| it.as_str().map_or_else(|| it.to_string(), str::to_owned);
    listed(value).iter().map(text).collect()
}

/// Whether a request for this action can name such a resource.
fn fits(action: &str, resource: &str) -> bool {
    match Permission::find(&format!("s3:{action}")).map(Permission::resource) {
        _ if resource.starts_with(NEGATED) => true,
        Some(ResourceType::Object) => resource.contains(['/', '*']),
        _ => !resource.contains('/'),
    }
}

/// Whether a denial applies to every request for this resource.
fn covers(denial: &PublicRule, resource: &str) -> bool {
    let stem = (denial.resource.strip_suffix('*')).filter(|it| !it.starts_with(NEGATED));
    denial.conditions.is_empty()
        && (denial.resource == resource || stem.is_some_and(|it| resource.starts_with(it)))
}

fn in_words(rule: PublicRule) -> PublicRule {
    let verb = |(name, verb)| rule.actions.iter().any(|it| it == name).then_some(verb);
    let mut verbs = Vec::from_iter(VERBS.into_iter().filter_map(verb));
    verbs.extend((verbs.len() < rule.actions.len()).then_some("make some other requests"));
    let who = if rule.is_denial { "Nobody" } else { "Anyone" };
    let place = rule.resource.replace(ARN, "");
    let mut sentence = format!("{who} can {}: {place}", verbs.join(", "));
    if !rule.conditions.is_empty() {
        sentence += &format!(", if {}", rule.conditions.join(" and "));
    }
    PublicRule { sentence, ..rule }
}
