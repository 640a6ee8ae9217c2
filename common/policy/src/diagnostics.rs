//! Problems that do not keep a stored policy from loading, but matter when somebody sets a new one.

use crate::condition::{Condition, Set, Test};
use crate::context::Context;
use crate::json::PolicyError;
use crate::names::{ResourceType, resource_types};
use crate::pattern::{Part, Template, matches};
use crate::permission::{KeyGroup, Permission};
use crate::policy::{Effect, Patterns, Policy, Statement};
use crate::principal::{Principal, Principals};
use crate::read::ARN;

/// Any repository on GitHub can get tokens from this provider, for any audience.
const GITHUB: &str = "token.actions.githubusercontent.com";

/// Claims of GitHub's tokens that a stranger's workflow cannot choose.
const GITHUB_CLAIMS: &[&str] = &[
    "actor",
    "actor_id",
    "enterprise",
    "enterprise_id",
    "job_workflow_ref",
    "repository",
    "repository_id",
    "repository_owner",
    "repository_owner_id",
    "sub",
    "workflow_ref",
];

/// What the parser noticed in a policy that it could read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diagnostics {
    /// The first statement that does not protect what it seems to. A new policy must have none.
    pub unsafe_statement: Option<PolicyError>,
    /// The denials that can never match, each with the reason: see [`Policy::new_dead_denial`].
    pub(crate) dead_denials: Vec<(Statement, PolicyError)>,
    /// The first few things that are accepted, but are probably mistakes.
    pub warnings: Vec<PolicyError>,
}

impl Policy {
    /// Explains the first `Deny` that can never match, because it needs a condition key that none of its actions has. S3 refuses
    /// such a bucket policy, but other stores and earlier releases do not. So the statements of the `stored` policy do not count.
    pub fn new_dead_denial(&self, stored: Option<&Self>) -> Option<&PolicyError> {
        let is_stored = |denial: &Statement| {
            let mut known = stored.iter().flat_map(|it| &it.diagnostics.dead_denials);
            known.any(|(it, _)| is_same_denial(it, denial))
        };
        let mut denials = self.diagnostics.dead_denials.iter();
        denials.find(|(it, _)| !is_stored(it)).map(|(_, why)| why)
    }
}

/// Clients that edit a policy may name its statements and sort their lists.
fn is_same_denial(one: &Statement, other: &Statement) -> bool {
    let same_patterns = |a: &Patterns, b: &Patterns| {
        a.is_negated == b.is_negated && is_same_set(&a.any_of, &b.any_of, Template::eq)
    };
    let same_condition = |a: &Condition, b: &Condition| {
        a.operator == b.operator
            && a.key == b.key
            && is_same_set(&a.values, &b.values, Template::eq)
    };
    let same_principals = match (&one.principals, &other.principals) {
        (Principals::Named(a), Principals::Named(b))
        | (Principals::AllBut(a), Principals::AllBut(b)) => is_same_set(a, b, Principal::eq),
        _ => false,
    };
    same_principals
        && same_patterns(&one.actions, &other.actions)
        && same_patterns(&one.resources, &other.resources)
        && is_same_set(&one.conditions, &other.conditions, same_condition)
}

fn is_same_set<T>(one: &[T], other: &[T], is_same: impl Fn(&T, &T) -> bool) -> bool {
    let is_subset = |part: &[T], all: &[T]| part.iter().all(|a| all.iter().any(|b| is_same(a, b)));
    is_subset(one, other) && is_subset(other, one)
}

/// Explains why a statement denies an action on nothing, if it does. `bucket`: the ARN of the policy's bucket, or `None` for the
/// policy of an identity.
pub(crate) fn ineffective_denial(statement: &Statement, bucket: Option<&str>) -> Option<String> {
    let Statement {
        actions, resources, ..
    } = statement;
    if statement.effect != Effect::Deny || actions.is_negated || resources.is_negated {
        return None;
    }
    let is_covered = |kind| {
        resources.any_of.iter().any(|it| match (bucket, kind) {
            (Some(bucket), ResourceType::Bucket) => may_match_bucket(it, bucket),
            (Some(bucket), ResourceType::Object) => may_match_object(it, bucket),
            (None, _) => may_match_any(it, kind),
        })
    };
    let arn = bucket.unwrap_or("arn:aws:s3:::BUCKET");
    actions.any_of.iter().find_map(|action| {
        let mut kinds = resource_types(action.parts()).peekable();
        let suffix = match kinds.peek()? {
            ResourceType::Bucket => "",
            ResourceType::Object => "/*",
        };
        let name: String = action.parts().iter().filter_map(Part::as_char).collect();
        // In an identity's policy, `*` also stands for the actions of other services.
        (!kinds.any(is_covered) && (bucket.is_some() || name != "*")).then(|| {
            format!("the action {name} does not apply to any resource in the statement: add {arn}{suffix}")
        })
    })
}

/// Explains each condition whose key one of the statement's actions never has, and says whether the statement can therefore never
/// match. A pattern has a key if any permission that it matches does.
pub(crate) fn inapplicable_conditions(
    statement: &Statement,
) -> impl Iterator<Item = (String, bool)> {
    let actions = &statement.actions;
    statement.conditions.iter().filter_map(move |condition| {
        let group = KeyGroup::of(&condition.key).filter(|_| !actions.is_negated)?;
        let lacks_key = |action: &&Template| {
            let is_named = |it: &&Permission| {
                let name = format!("s3:{}", it.name()).to_ascii_lowercase();
                matches(action.parts(), &name)
            };
            let mut named = Permission::ALL.iter().filter(is_named).peekable();
            named.peek().is_some() && !named.any(|it| it.has_keys(group))
        };
        let parts = actions.any_of.iter().find(lacks_key)?.parts();
        let name: String = parts.iter().filter_map(Part::as_char).collect();
        let why = format!(
            "the condition key {} does not apply to the action {name}: give that action a statement of its own, and select objects with Resource",
            condition.key
        );
        let never_matches = actions.any_of.iter().all(|it| lacks_key(&it))
            && !condition.holds(&Context::default(), statement.effect);
        Some((why, never_matches))
    })
}

/// Whether a pattern can match some bucket, or an object in one.
fn may_match_any(resource: &Template, kind: ResourceType) -> bool {
    let widen = |part: &Part| part.as_char().unwrap_or('*');
    let text: String = resource.parts().iter().map(widen).collect();
    let fixed = text.split(['*', '?']).next().unwrap_or_default();
    let Some(path) = fixed.strip_prefix(ARN) else {
        return fixed != text && ARN.starts_with(fixed);
    };
    let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
    let has_shape = match kind {
        ResourceType::Bucket => !text.contains('/'),
        ResourceType::Object => fixed != text || !key.is_empty(),
    };
    let is_in_names = |it| matches!(it, 'a'..='z' | '0'..='9' | '.' | '-');
    has_shape && !path.starts_with('/') && bucket.chars().all(is_in_names)
}

pub(crate) fn may_match_bucket(resource: &Template, bucket: &str) -> bool {
    let widen = |part: &Part| match part {
        Part::Variable { .. } => Part::Many,
        other => other.clone(),
    };
    matches(
        &resource.parts().iter().map(widen).collect::<Vec<_>>(),
        bucket,
    )
}

/// The parser has checked that the resource begins like the bucket's ARN. An object's ARN adds a slash and a key.
pub(crate) fn may_match_object(resource: &Template, bucket: &str) -> bool {
    let parts = resource.parts();
    parts.len() > bucket.len() + 1
        || parts
            .iter()
            .any(|part| matches!(part, Part::Many | Part::Variable { .. }))
}

/// Explains why a statement of a trust policy admits everyone on GitHub, if it does.
pub(crate) fn open_trust(statement: &Statement) -> Option<String> {
    let github = Principal::Federated(GITHUB.to_owned());
    let names_github =
        matches!(&statement.principals, Principals::Named(named) if named.contains(&github));
    let is_open = statement.effect == Effect::Allow
        && names_github
        && !statement.conditions.iter().any(limits_repositories);
    is_open.then(|| {
        format!("every repository on GitHub could assume the role: add a condition on {GITHUB}:sub")
    })
}

fn limits_repositories(condition: &Condition) -> bool {
    let operator = condition.operator;
    let claim = condition
        .key
        .strip_prefix(GITHUB)
        .and_then(|rest| rest.strip_prefix(':'));
    let is_specific = |value: &Template| {
        value
            .parts()
            .iter()
            .any(|part| matches!(part, Part::Char(_)))
    };
    // Every token has a subject, but the other claims may be missing.
    let may_be_skipped =
        claim != Some("sub") && (operator.if_exists || operator.set == Some(Set::All));
    claim.is_some_and(|claim| GITHUB_CLAIMS.contains(&claim))
        && !operator.is_negated
        && operator.test != Test::Null
        && !may_be_skipped
        && condition.values.iter().all(is_specific)
}
