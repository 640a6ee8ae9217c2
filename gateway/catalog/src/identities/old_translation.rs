//! Narrows the rights to keys in a policy that a release before 0.7.0 translated from MinIO's dialect. Pure.
//!
//! Those releases granted IAM's rights to all keys for `admin:CreateUser` and `admin:DeleteUser`, which in MinIO reach no service
//! account. A later translation never allows [`UPDATE`] or [`DELETE`] by name, so they identify the statements to narrow.

use ringfort_policy::matches_wildcards;
use serde_json::Value;

const CREATE: &str = "iam:CreateAccessKey";
const UPDATE: &str = "iam:UpdateAccessKey";
const DELETE: &str = "iam:DeleteAccessKey";

/// Returns `document`, a translation of `source`, with the rights that a translation grants today; `None`: it needs no change.
pub(super) fn narrow(document: &str, source: &str) -> Option<String> {
    if !document.contains(UPDATE) && !document.contains(DELETE) {
        return None;
    }
    let mut policy: Value = serde_json::from_str(document).ok()?;
    let statements = policy.get_mut("Statement")?.as_array_mut()?.iter_mut();
    let allowing = statements.filter(|it| it["Effect"] == "Allow");
    for actions in allowing.filter_map(|it| it.get_mut("Action")?.as_array_mut()) {
        if actions.contains(&UPDATE.into()) && !creates_service_accounts(source) {
            actions.retain(|it| it != CREATE);
        }
        for action in actions {
            match action.as_str() {
                Some(UPDATE) => *action = "iam:MinioSetMainKey".into(),
                Some(DELETE) => *action = "iam:MinioRemoveWithKeys".into(),
                _ => {}
            }
        }
    }
    Some(policy.to_string())
}

/// Whether MinIO's policy grants [`CREATE`] for a reason of its own.
fn creates_service_accounts(source: &str) -> bool {
    let source: Value = serde_json::from_str(source).unwrap_or_default();
    let statements = as_list(&source["Statement"]).iter();
    statements
        .filter(|it| it["Effect"] == "Allow" && it["Condition"].is_null())
        .flat_map(|it| as_list(&it["Action"]))
        .filter_map(Value::as_str)
        .any(|it| it.starts_with("admin:") && matches_wildcards(it, "admin:CreateServiceAccount"))
}

fn as_list(value: &Value) -> &[Value] {
    value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice)
}
