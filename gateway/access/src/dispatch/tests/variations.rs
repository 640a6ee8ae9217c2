//! For every action in the tables of IAM and STS: no unused parameter, repetition or other spelling turns a denial into a success.
//!
//! Each request is built from the parameters in its table row, and must succeed once it is allowed. So a new action is tested
//! without an entry here, or fails until its parameters have values.

use super::*;
use ringfort_catalog::testing::with_policies;
use ringfort_policy::account_id;
use std::collections::BTreeSet;

const WEB_IDENTITY: &str = "AssumeRoleWithWebIdentity";
/// No plain request has this value. Policies allow everything to a request that seems to have it.
const BAIT: &str = READ_ONLY;

type Parameters = Vec<(&'static str, String)>;

/// Creates what the action needs, and returns the parameters of a request that will succeed.
async fn prepare(account: &Account, action: &str, taken: &[&'static str]) -> Parameters {
    let mut parameters = Parameters::new();
    for &name in taken {
        let value = match name {
            _ if name
                .strip_suffix("Name")
                .is_some_and(|kind| action == format!("Create{kind}")) =>
            {
                "new-target".to_owned()
            }
            "UserName" | "GroupName" | "RoleName" | "PolicyName" | "RoleSessionName"
            | "Description" => "target".to_owned(),
            "NewUserName" | "NewGroupName" => "new-target".to_owned(),
            "RoleArn" => ROLE.to_owned(),
            "PolicyArn" => POLICY.to_owned(),
            "PolicyDocument" if action != "UpdateAssumeRolePolicy" => document(allow_all()),
            "PolicyDocument" | "AssumeRolePolicyDocument" => trust(&[allow_all()]),
            "OpenIDConnectProviderArn" => {
                element(&account.run("ListOpenIDConnectProviders").await, "Arn").to_owned()
            }
            "AccessKeyId" => {
                element(&account.run("CreateAccessKey&UserName=target").await, name).to_owned()
            }
            "VersionId" => {
                let form = format!(
                    "CreatePolicyVersion&PolicyArn={POLICY}&PolicyDocument={}",
                    document(allow_all())
                );
                element(&account.run(&form).await, name).to_owned()
            }
            "Status" => "Inactive".to_owned(),
            "WebIdentityToken" => account.token(json!({}), &json!({})),
            _ => continue,
        };
        parameters.push((name, value));
    }
    let form = join(action, &parameters);
    if action.starts_with("Tag") {
        parameters.extend(
            ["Tags.member.1.Key", "Tags.member.1.Value"].map(|name| (name, "team".to_owned())),
        );
    } else if action.starts_with("Untag") {
        parameters.push(("TagKeys.member.1", "team".to_owned()));
    } else if let Some(rest) = form.strip_prefix("Detach") {
        account.run(&format!("Attach{rest}")).await;
    } else if taken.contains(&"PolicyName")
        && let Some(rest) = form.strip_prefix("Get").or(form.strip_prefix("Delete"))
    {
        account
            .run(&format!(
                "Put{rest}&PolicyDocument={}",
                document(allow_all())
            ))
            .await;
    }
    parameters
}

fn join(action: &str, parameters: &Parameters) -> String {
    parameters
        .iter()
        .fold(action.to_owned(), |form, (name, value)| {
            format!("{form}&{name}={value}")
        })
}

/// Policies that deny the plain request, each for another reason.
fn denials(action: &str, plain: &str) -> Vec<Vec<Value>> {
    let keys = [
        "iam:PolicyARN",
        "aws:RequestTag/bait",
        "aws:TagKeys",
        "aws:Referer",
        "sts:ExternalId",
        "sts:RoleSessionName",
        "s3:x-amz-acl",
        "s3:prefix",
    ];
    let mut policies = vec![keys.map(|key| only_if("Allow", key, BAIT)).to_vec()];
    let by_name = json!({"Effect": "Deny", "Action": "*", "Resource": "arn:aws:iam::root:*target"});
    for (applies, denial) in [
        (plain.contains("target"), by_name),
        (
            action.starts_with("Attach") || action.starts_with("Detach"),
            only_if("Deny", "iam:PolicyARN", POLICY),
        ),
        (
            plain.contains("=team"),
            only_if("Deny", "aws:TagKeys", "team"),
        ),
        (
            plain.contains(ROLE) || plain.contains("RoleName=target"),
            only_if("Deny", "iam:ResourceTag/env", "prod"),
        ),
    ] {
        policies.extend(applies.then(|| vec![allow_all(), denial]));
    }
    policies
}

/// The request with each parameter of any action added.
fn with_additions(action: &str, plain: &str) -> Vec<String> {
    let all = iam::ACTIONS
        .iter()
        .chain(sts::ACTIONS)
        .flat_map(|(_, taken, _)| taken.iter().copied());
    let names: BTreeSet<&str> = all.chain(["prefix", "aws:Referer"]).collect();
    let add = |name| match (name, action) {
        // On AWS, these do have a condition key.
        ("Tags", "CreateUser" | "CreateRole" | "CreatePolicy") | ("ExternalId", "AssumeRole") => {
            None
        }
        ("Tags", _) => Some(format!(
            "{plain}&Tags.member.1.Key=bait&Tags.member.1.Value={BAIT}"
        )),
        ("TagKeys", _) => Some(format!("{plain}&TagKeys.member.1={BAIT}")),
        _ => Some(format!("{plain}&{name}={BAIT}")),
    };
    names.into_iter().filter_map(add).collect()
}

/// The request with each parameter repeated, or spelled in another way.
fn respelled(action: &str, parameters: &Parameters) -> BTreeSet<String> {
    let rest = join("", parameters);
    let mut forms = BTreeSet::from([
        action.to_lowercase() + &rest,
        format!("{action}{rest}&Action=ListUsers"),
    ]);
    for (index, (name, value)) in parameters.iter().enumerate() {
        forms.insert(format!("{action}{rest}&{name}={value}"));
        forms.insert(format!("{action}&{name}={BAIT}{rest}"));
        forms.insert(format!("{action}&{}={BAIT}{rest}", name.to_lowercase()));
        for other in [
            value.to_uppercase(),
            value.replace("target", "Target"),
            value.replace('t', "%74"),
            value.replace("root", &account_id("root")),
            value.replace("arn:aws:", "arn:aws-cn:"),
            value.replace('/', "/path/"),
            value.replace('/', "//"),
        ] {
            let mut changed = parameters.clone();
            changed[index].1 = other;
            forms.insert(join(action, &changed));
        }
    }
    forms
}

fn header_variations() -> [HeaderMap; 4] {
    [
        &[("x-amz-acl", BAIT)][..],
        &[("referer", "real"), ("referer", "real")],
        &[("referer", "real"), ("referer", BAIT)],
        &[("referer", BAIT), ("referer", "real")],
    ]
    .map(|lines| {
        lines
            .iter()
            .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()))
            .collect()
    })
}

/// A requester to whom these statements apply.
async fn requester(
    account: &Account,
    action: &str,
    statements: &[Value],
) -> Option<Arc<AccessKey>> {
    if action == WEB_IDENTITY {
        account.set_trust(&trust(statements)).await;
        return None;
    }
    // These need no permission, so only the lack of a signature denies them.
    if ["GetCallerIdentity", "GetSessionToken"].contains(&action) && statements != [allow_all()] {
        return None;
    }
    let statements: Vec<String> = statements.iter().map(Value::to_string).collect();
    Some(Arc::new(with_policies(
        "root",
        &[&statements.join(",")],
        &[],
    )))
}

#[tokio::test(start_paused = true)]
async fn no_variation_turns_a_denial_into_a_success() {
    let mut count = 0;
    for &(action, taken, _) in iam::ACTIONS.iter().chain(sts::ACTIONS) {
        // A password or a token decides these, not a policy. The tests of `people` cover them.
        if ["AssumeRoleWithLDAPIdentity", "AssumeRoleWithClientGrants"].contains(&action) {
            continue;
        }
        let account = Account::new().await;
        let parameters = prepare(&account, action, taken).await;
        let plain = join(action, &parameters);
        let forms = with_additions(action, &plain)
            .into_iter()
            .chain(respelled(action, &parameters));
        let mut variations: Vec<_> = forms.map(|form| (form, HeaderMap::new())).collect();
        variations.extend(header_variations().map(|headers| (plain.clone(), headers)));
        // Nobody has a password, so this is what an allowed request gets.
        let allowed = action.ends_with("LoginProfile").then_some("NoSuchEntity");
        for policy in denials(action, &plain) {
            let key = requester(&account, action, &policy).await;
            let outcome = account.send(key.as_ref(), &plain, HeaderMap::new()).await;
            assert!(
                matches!(outcome, Err("AccessDenied" | "MissingAuthenticationToken")),
                "{plain}: {outcome:?} under {policy:?}"
            );
            for (form, headers) in &variations {
                let outcome = account.send(key.as_ref(), form, headers.clone()).await;
                assert!(outcome.is_err(), "{form} {headers:?} escapes {policy:?}");
                count += 1;
            }
        }
        let key = requester(&account, action, &[allow_all()]).await;
        let outcome = account.send(key.as_ref(), &plain, HeaderMap::new()).await;
        assert_eq!(outcome.err(), allowed, "{plain}");
    }
    println!(
        "{count} variations of {} actions",
        iam::ACTIONS.len() + sts::ACTIONS.len()
    );
}
