//! What all policies decide together.

use super::Request;
use super::statement::{Named, fits, names};
use serde_json::Value;

/// The answer to a request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Verdict {
    Allowed,
    /// A statement denies it.
    DeniedExplicitly,
    /// No statement allows it.
    DeniedImplicitly,
}

/// Judges a request by the policies of the caller and that of the bucket.
///
/// A statement that denies always wins. In one account, either policy can allow; across accounts, both must.
#[must_use]
pub fn judge(identity: Option<&Value>, bucket: Option<&Value>, request: &Request) -> Verdict {
    let is = |statement: &Value, effect: &str| statement.get("Effect").is_some_and(|e| e == effect);
    let fitting = |policy| fitting(policy, request).collect::<Vec<_>>();
    let of_identity = identity.map(fitting).unwrap_or_default();
    let of_bucket = bucket.map(fitting).unwrap_or_default();
    let names = |statement: &Value| names(statement, request.caller.as_ref());

    if of_identity.iter().any(|it| is(it, "Deny"))
        || of_bucket
            .iter()
            .any(|it| is(it, "Deny") && names(it) != Named::Not)
    {
        return Verdict::DeniedExplicitly;
    }
    let account_allows = of_identity.iter().any(|it| is(it, "Allow"));
    let bucket_allows = |wanted: &[Named]| {
        let mut statements = of_bucket.iter();
        statements.any(|it| is(it, "Allow") && wanted.contains(&names(it)))
    };
    let is_allowed = match &request.caller {
        None => bucket_allows(&[Named::Itself]),
        Some(user) if user.account == request.owner => {
            account_allows || bucket_allows(&[Named::Itself])
        }
        Some(_) => account_allows && bucket_allows(&[Named::Itself, Named::ByAccount]),
    };
    if is_allowed {
        Verdict::Allowed
    } else {
        Verdict::DeniedImplicitly
    }
}

/// The statements of a policy that cover a request, whoever sends it. Variables came with the version of 2012.
fn fitting<'p>(policy: &'p Value, request: &'p Request) -> impl Iterator<Item = &'p Value> {
    let has_variables = policy.get("Version").is_some_and(|v| v == "2012-10-17");
    let statements = statements(policy).iter();
    statements.filter(move |statement| fits(statement, has_variables, request))
}

/// The statements of a policy: a list, or one alone.
#[must_use]
pub fn statements(policy: &Value) -> &[Value] {
    match policy.get("Statement") {
        Some(Value::Array(statements)) => statements,
        Some(statement) => std::slice::from_ref(statement),
        None => &[],
    }
}
