//! Fills in the parameters that IAM's own table lists for an action. Pure.

use super::call::{Call, Scene};
use ringfort_access::iam::ACTIONS;
use ringfort_access::query_api::Action;
use ringfort_bench::encode;
use serde_json::json;

/// The parameters that name an identity, with their values. The first is the usual one.
const NAMES: [(&str, &[&str]); 4] = [
    ("UserName", &["ann", "bob"]),
    ("GroupName", &["staff"]),
    ("RoleName", &["auditor"]),
    ("PolicyArn", &["arn:aws:iam::root:policy/rights"]),
];

/// Ringfort stores none of what these read.
const ALWAYS_EMPTY: [&str; 6] = [
    "GetLoginProfile",
    "ListInstanceProfilesForRole",
    "ListMFADevices",
    "ListServiceSpecificCredentials",
    "ListSigningCertificates",
    "ListSSHPublicKeys",
];

pub(super) fn is_read(action: &str) -> bool {
    action.starts_with("Get") || action.starts_with("List")
}

/// `None`: the action has a parameter for which nothing here has a value.
pub(super) fn draw(action: &Action, scene: &mut Scene) -> Option<Call> {
    let mut form = String::new();
    let number = scene.random.between(1, 3);
    for &parameter in action.1 {
        let value = match parameter {
            "PermissionsBoundary" | "NewGroupName" | "Force" | "Replaces" => continue,
            "Tags" => {
                form += &format!("&Tags.member.1.Key=t&Tags.member.1.Value={number}");
                continue;
            }
            "TagKeys" => {
                form += "&TagKeys.member.1=t";
                continue;
            }
            "AssumeRolePolicyDocument" => trust(scene),
            "PolicyDocument" if action.0 == "UpdateAssumeRolePolicy" => trust(scene),
            "PolicyDocument" => policy(scene),
            "PolicyName" => "rights".to_owned(),
            "Path" | "NewPath" if action.0 == "CreatePolicy" => continue,
            "Path" | "NewPath" | "Description" => format!("/{number}/"),
            "UserName" | "NewUserName" => user(scene).to_owned(),
            "AccessKeyId" => scene.access_key.clone(),
            "MaxSessionDuration" => (3_600 * number).to_string(),
            "SetAsDefault" => scene.random.chance(500).to_string(),
            "Status" => scene.random.pick(&["Active", "Inactive"]).to_owned(),
            "VersionId" => format!("v{number}"),
            _ => NAMES.iter().find(|it| it.0 == parameter)?.1[0].to_owned(),
        };
        form += &format!("&{parameter}={}", encode::component(&value));
    }
    Some(call(action.0, &form))
}

/// Detaches the policy and deletes its other versions first, as clients must.
pub(super) fn delete_policy() -> Vec<Call> {
    let [holders @ .., (_, policies)] = NAMES;
    let arn = format!("&PolicyArn={}", encode::component(policies[0]));
    let mut calls = Vec::new();
    for (parameter, names) in holders {
        let action = format!("Detach{}Policy", parameter.trim_end_matches("Name"));
        calls.extend(
            names
                .iter()
                .map(|name| call(&action, &format!("{arn}&{parameter}={name}"))),
        );
    }
    // A policy has at most five versions, and other draws delete only the first three.
    calls.extend((1..=8).map(|it| call("DeletePolicyVersion", &format!("{arn}&VersionId=v{it}"))));
    calls.push(call("DeletePolicy", &arn));
    calls
}

/// For each identity that the draws can create, every read of it. The first one fails only if the identity is absent.
pub(super) fn reads() -> Vec<Vec<Call>> {
    let identities = NAMES
        .iter()
        .flat_map(|it| it.1.iter().map(move |value| reads_of(it.0, value)));
    identities.collect()
}

fn reads_of(parameter: &str, value: &str) -> Vec<Call> {
    let form = format!("&{parameter}={}", encode::component(value));
    let mut calls = Vec::new();
    for (action, parameters, _) in ACTIONS {
        if !is_read(action) || !parameters.contains(&parameter) || ALWAYS_EMPTY.contains(action) {
            continue;
        }
        let further: &[&str] = if parameters.contains(&"PolicyName") {
            &["&PolicyName=rights"]
        } else if parameters.contains(&"VersionId") {
            &["&VersionId=v1", "&VersionId=v2", "&VersionId=v3"]
        } else {
            &[""]
        };
        calls.extend(
            further
                .iter()
                .map(|it| call(action, &format!("{form}{it}"))),
        );
    }
    calls
}

pub(super) fn user(scene: &mut Scene) -> &'static str {
    NAMES[0].1[usize::from(scene.random.chance(250))]
}

pub(super) fn policy(scene: &mut Scene) -> String {
    let effect = scene.random.pick(&["Allow", "Allow", "Deny"]);
    let resource = format!("arn:aws:s3:::{}*", scene.bucket);
    let statement = json!({"Effect": effect, "Action": "s3:*", "Resource": resource});
    json!({"Version": "2012-10-17", "Statement": [statement]}).to_string()
}

pub(super) fn trust(scene: &mut Scene) -> String {
    let user = format!("arn:aws:iam::root:user/{}", user(scene));
    let statement =
        json!({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": user}});
    json!({"Version": "2012-10-17", "Statement": [statement]}).to_string()
}

fn call(action: &str, form: &str) -> Call {
    Call::admin("POST /iam").body(format!("Action={action}&Version=2010-05-08{form}"))
}
