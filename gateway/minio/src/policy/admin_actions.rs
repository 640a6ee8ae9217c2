//! Translates MinIO's `admin:` actions into IAM's. Those govern one account, and never the cluster.

use super::document::{Effect, Statement};
use ringfort_policy::matches_wildcards;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const ALL: &str = "admin:*";

/// Which IAM actions an `Allow` of one of MinIO's actions grants.
enum Grant {
    /// Those that the same calls need.
    Same,
    /// These instead, because the usual ones would allow more.
    Only(&'static [&'static str]),
    /// None, because they would allow calls that need another of MinIO's actions. The report names this loss.
    Nothing,
}

/// MinIO's action, the IAM actions that the same calls need, and what allowing it grants.
#[rustfmt::skip]
const COUNTERPARTS: &[(&str, &[&str], Grant)] = &[
    // MinIO checks only this action, also for removing a member or a group.
    ("AddUserToGroup", &["AddUserToGroup", "CreateGroup", "RemoveUserFromGroup", "DeleteGroup"], Grant::Same),
    ("AttachUserOrGroupPolicy", ATTACHING, Grant::Same),
    ("CreatePolicy", &["CreatePolicy", "CreatePolicyVersion"], Grant::Same),
    ("CreateServiceAccount", &["CreateAccessKey"], Grant::Same),
    ("CreateUser", &["CreateUser", "CreateAccessKey", "UpdateAccessKey"], Grant::Only(&["CreateUser", "MinioSetMainKey"])),
    ("DataUsageInfo", &["MinioDataUsageInfo"], Grant::Same),
    ("DeletePolicy", &["DeletePolicy"], Grant::Same),
    ("DeleteUser", &["DeleteUser", "DeleteAccessKey"], Grant::Only(&["DeleteUser", "MinioRemoveWithKeys"])),
    ("DisableGroup", &["PutGroupPolicy"], Grant::Nothing),
    ("DisableUser", &["UpdateAccessKey"], Grant::Nothing),
    ("EnableGroup", &["PutGroupPolicy", "DeleteGroupPolicy"], Grant::Nothing),
    ("EnableUser", &["UpdateAccessKey"], Grant::Nothing),
    ("GetBucketQuota", &["MinioGetBucketQuota"], Grant::Same),
    ("GetGroup", &["GetGroup", "ListAttachedGroupPolicies"], Grant::Same),
    ("GetPolicy", &["GetPolicy", "GetPolicyVersion"], Grant::Same),
    ("GetUser", &["GetUser", "ListAttachedUserPolicies", "ListGroupsForUser"], Grant::Same),
    ("ListGroups", &["ListGroups"], Grant::Same),
    ("ListServiceAccounts", &["ListAccessKeys"], Grant::Same),
    ("ListUserPolicies", &["ListPolicies", "GetPolicyVersion", "ListEntitiesForPolicy", "ListAttachedGroupPolicies",
        "ListAttachedUserPolicies"], Grant::Same),
    ("ListUsers", &["ListUsers", "ListAttachedUserPolicies", "ListGroupsForUser"], Grant::Same),
    ("RemoveServiceAccount", &["DeleteAccessKey"], Grant::Nothing),
    ("RemoveUserFromGroup", &["RemoveUserFromGroup", "DeleteGroup"], Grant::Only(&[])),
    ("ServerInfo", &["MinioServerInfo"], Grant::Same),
    ("SetBucketQuota", &["MinioSetBucketQuota"], Grant::Same),
    ("UpdatePolicyAssociation", ATTACHING, Grant::Same),
    ("UpdateServiceAccount", &["UpdateAccessKey"], Grant::Nothing),
];

const ATTACHING: &[&str] = &[
    "AttachGroupPolicy",
    "AttachUserPolicy",
    "DetachGroupPolicy",
    "DetachUserPolicy",
];

/// The statement for IAM, if this one speaks of MinIO's admin API. MinIO ignores its resources. With a condition, an `Allow`
/// grants nothing, and a `Deny` always applies.
pub(super) fn translate(statement: &Statement) -> Option<Value> {
    let is_deny = statement.effect == Effect::Deny;
    let names = |action: &str| {
        let matches = |pattern: &String| matches_wildcards(pattern, action);
        if is_deny {
            (statement.action.is_empty() || statement.action.iter().any(matches))
                && !statement.not_action.iter().any(matches)
        } else {
            let mut patterns = statement.action.iter();
            patterns.any(|it| is_granting(statement, it) && matches(it))
        }
    };
    let mut actions = BTreeSet::new();
    for (action, needed, grant) in COUNTERPARTS {
        let counterparts = match (is_deny, grant) {
            (true, _) | (false, Grant::Same) => needed,
            (false, Grant::Only(granted)) => granted,
            (false, Grant::Nothing) => continue,
        };
        if names(&format!("admin:{action}")) {
            actions.extend(counterparts.iter().map(|it| format!("iam:{it}")));
        }
    }
    let has_all = |it: &String| it == ALL || is_deny && it == "*";
    if statement.action.iter().any(has_all) && names(ALL) && statement.not_action.is_empty() {
        actions = BTreeSet::from(["iam:*".to_owned()]);
    }
    (!actions.is_empty())
        .then(|| json!({"Effect": statement.effect, "Action": actions, "Resource": "*"}))
}

/// Whether this action of an `Allow` grants anything here.
pub(super) fn grants(statement: &Statement, pattern: &str) -> bool {
    let mut granted = COUNTERPARTS
        .iter()
        .filter(|(.., grant)| !matches!(grant, Grant::Nothing));
    is_granting(statement, pattern)
        && granted.any(|(action, ..)| matches_wildcards(pattern, &format!("admin:{action}")))
}

/// A bare `*` is meant for S3, so only a spelled-out `admin:` makes an administrator.
fn is_granting(statement: &Statement, pattern: &str) -> bool {
    pattern.starts_with("admin:")
        && statement.not_action.is_empty()
        && statement.condition.as_ref().is_none_or(BTreeMap::is_empty)
}
