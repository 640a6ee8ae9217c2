//! Which requests a statement covers: its principals, actions, resources and conditions.

use super::condition::{are_fulfilled, strings};
use super::text;
use super::{Request, User};
use serde_json::Value;

/// How a statement of a bucket policy names a caller.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Named {
    Not,
    /// By its account, which then decides by its own policies.
    ByAccount,
    /// By its own ARN, or as one of all callers.
    Itself,
}

/// Whether the actions, resources and conditions of a statement fit a request.
#[must_use]
pub fn fits(statement: &Value, has_variables: bool, request: &Request) -> bool {
    let is_action = |pattern: &String| {
        let action: Vec<char> = request.action.to_lowercase().chars().collect();
        text::is_like(&text::plain(&pattern.to_lowercase()), &action)
    };
    let is_resource = |pattern: &String| {
        let pattern = match has_variables {
            true => text::replaced(pattern, request),
            false => Some(text::plain(pattern)),
        };
        let resource: Vec<char> = request.resource.chars().collect();
        pattern.is_some_and(|pattern| text::is_like(&pattern, &resource))
    };
    covers(statement, "Action", "NotAction", is_action)
        && covers(statement, "Resource", "NotResource", is_resource)
        && statement.get("Condition").is_none_or(|conditions| {
            are_fulfilled(
                conditions,
                has_variables,
                statement["Effect"] == "Deny",
                request,
            )
        })
}

/// An element lists what is covered, or its opposite what is not.
fn covers(
    statement: &Value,
    element: &str,
    opposite: &str,
    fits: impl Fn(&String) -> bool,
) -> bool {
    match (statement.get(element), statement.get(opposite)) {
        (Some(listed), _) => strings(listed).iter().any(fits),
        (None, Some(listed)) => !strings(listed).iter().any(fits),
        (None, None) => false,
    }
}

/// How a statement of a bucket policy names the caller.
#[must_use]
pub fn names(statement: &Value, caller: Option<&User>) -> Named {
    if let Some(principals) = statement.get("Principal") {
        return named(principals, caller);
    }
    let Some(spared) = statement.get("NotPrincipal") else {
        return Named::Not;
    };
    // An account stands for all its users, unless some of them are listed beside it.
    let is_spared = match named(spared, caller) {
        Named::Itself => true,
        Named::ByAccount => !lists_users_beside(spared, caller),
        Named::Not => false,
    };
    if is_spared { Named::Not } else { Named::Itself }
}

fn named(principals: &Value, caller: Option<&User>) -> Named {
    let of_aws = listed(principals, "AWS");
    if principals == "*" || of_aws.iter().any(|principal| principal == "*") {
        return Named::Itself;
    }
    let Some(user) = caller else {
        return Named::Not;
    };
    // An account has a number, a root user that stands for it, and a canonical ID: Ringfort has its number for that too.
    let root = format!("arn:aws:iam::{}:root", user.account);
    let is_listed = |name: &String| of_aws.contains(name);
    if is_listed(&user.arn()) {
        Named::Itself
    } else if is_listed(&user.account)
        || is_listed(&root)
        || listed(principals, "CanonicalUser").contains(&user.account)
    {
        Named::ByAccount
    } else {
        Named::Not
    }
}

fn lists_users_beside(principals: &Value, caller: Option<&User>) -> bool {
    caller.is_some_and(|caller| {
        let users = format!("arn:aws:iam::{}:user/", caller.account);
        let listed = listed(principals, "AWS");
        listed.iter().any(|principal| principal.starts_with(&users))
    })
}

fn listed(principals: &Value, kind: &str) -> Vec<String> {
    principals.get(kind).map(strings).unwrap_or_default()
}
