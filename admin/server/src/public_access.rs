//! What a bucket allows to requests without a signature, in sentences. The policy's own evaluator decides what a statement covers.
//!
//! A request succeeds only if a grant covers it, and no denial does. Where it is uncertain whether a statement applies, a grant is
//! listed, and a denial removes no grant. No object's ACL is read.

use crate::AdminState;
use crate::caller::{Caller, token_key};
use ringfort_access::authorization::{Permission, granted, is_restricted};
use ringfort_admin_api::policy::{PublicAccess, PublicRule};
use ringfort_catalog::Bucket;
use ringfort_policy::{Audience, Context, Effect, Mismatch, Request, Resources, Statement};

const ARN: &str = "arn:aws:s3:::";
const VERBS: [(&str, &str); 8] = [
    ("GetObject", "download"),
    ("ListBucket", "list"),
    ("PutObject", "upload"),
    ("DeleteObject", "delete"),
    ("GetObjectVersion", "download versions"),
    ("ListBucketVersions", "list versions"),
    ("DeleteObjectVersion", "delete versions for good"),
    ("PutLifecycleConfiguration", "set rules that delete objects"),
];
/// How the condition keys begin whose values are the same in all requests without a signature.
const FIXED_KEYS: [&str; 3] = ["aws:principal", "aws:userid", "aws:username"];
const RESTRICTED: &str = "The public access block restricts a public policy (RestrictPublicBuckets), so only the bucket's account has access.";

pub(crate) fn describe(state: &AdminState, caller: &Caller, bucket: &Bucket) -> PublicAccess {
    let arn = format!("{ARN}{}", bucket.name.as_str());
    let by_acl = granted(bucket, &bucket.sharing.list, false, None);
    let is_granted = |it: &Permission| by_acl.contains(&it.name());
    let both = ["", "/*"].map(|objects| Resources::parse(&format!("{arn}{objects}")));
    let of_acl = |resources| (rule_for(&resources, &arn, is_granted), resources);
    let mut rules = Vec::from_iter(both.into_iter().flatten().map(of_acl));
    if let Some(stored) = &bucket.policy {
        let anybody = token_key(None);
        let mut facts = caller.client.facts(state, &anybody);
        facts.requester = None;
        let context = facts.context(bucket);
        for (index, statement) in stored.rules.statements.iter().enumerate() {
            for resources in statement.anonymous_resources() {
                let rule = rule_of((index, statement), &resources, &arn, &context);
                rules.push((rule, resources));
            }
        }
    }

    let is_shut = is_restricted(bucket);
    let denials = Vec::from_iter(rules.extract_if(.., |it| it.0.is_denial));
    for (grant, resources) in &mut rules {
        for (denial, denied) in &denials {
            let is_certain = denial.conditions.is_empty() && denied.includes(resources);
            (grant.actions).retain(|it| !is_certain || !denial.actions.contains(it));
        }
    }
    let [mut rules, mut denials] =
        [rules, denials].map(|it| Vec::from_iter(it.into_iter().map(|it| it.0)));
    rules.retain(|it| !it.actions.is_empty() && !is_shut);
    let is_granted = |action: &String| rules.iter().any(|it| it.actions.contains(action));
    denials.retain_mut(|it| {
        it.actions.retain(is_granted);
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

/// What a statement does for some of its resources. `bucket` is an ARN.
fn rule_of(
    (index, statement): (usize, &Statement),
    resources: &Resources,
    bucket: &str,
    context: &Context,
) -> PublicRule {
    // The evaluator is asked about the pattern's own text. If that may not match, no condition counts as decided.
    let (resource, is_plain) = (&resources.to_string(), resources.is_plain());
    let varies = |key: &str| !is_plain || !FIXED_KEYS.iter().any(|it| key.starts_with(it));
    let applies = |permission: &Permission| {
        let action = format!("s3:{}", permission.name());
        let asked = Request::new(&action, resource, context);
        permission.audience() == Audience::Anyone
            && (matches!(statement.test(&asked), Ok(_) | Err(Mismatch::Resource))
                || !statement.depends_on(&asked, &varies).is_empty())
    };
    let conditions = statement.conditions().filter(|(key, _)| varies(key));
    PublicRule {
        statement: Some(index),
        is_denial: statement.effect == Effect::Deny,
        conditions: conditions.map(|(_, it)| it.to_owned()).collect(),
        ..rule_for(resources, bucket, applies)
    }
}

/// A grant of the permissions that apply, and whose requests can name these resources.
fn rule_for(
    resources: &Resources,
    bucket: &str,
    applies: impl Fn(&Permission) -> bool,
) -> PublicRule {
    let all = Permission::ALL.iter();
    let named = all.filter(|it| resources.may_name(it.resource(), bucket) && applies(it));
    PublicRule {
        actions: named.map(|it| it.name().to_owned()).collect(),
        resource: resources.to_string(),
        ..PublicRule::default()
    }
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
