//! Reads the identities and server settings that MinIO stores on its volume. Pure.
//!
//! A document that cannot be read may have held a denial. So whoever it may concern arrives without rights.

use crate::export::{ServiceAccount, Status};
use crate::policy::built_in;
use crate::settings::{Class, classify};
use crate::{IamExport, Omission};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use ringfort_catalog::dn_key;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The contents of a stored document, or why it cannot be read.
pub type Document = Result<Vec<u8>, String>;

/// For the subsystems whose variables Ringfort reads: the key of the secret, and those that a report may show.
#[rustfmt::skip]
const PROVIDER_SETTINGS: [(&str, &str, &[&str]); 2] = [
    ("identity_ldap", "lookup_bind_password", &[
        "server_addr", "srv_record_name", "server_insecure", "server_starttls", "tls_skip_verify", "lookup_bind_dn",
        "user_dn_search_base_dn", "user_dn_search_filter", "group_search_base_dn", "group_search_filter",
    ]),
    ("identity_openid", "client_secret", &["config_url", "client_id", "claim_name", "claim_prefix", "claim_userinfo", "scopes"]),
];

#[derive(Deserialize)]
struct Pair {
    key: String,
    value: String,
}

/// The contents of `config/config.json`: the targets of each subsystem, by name. Most have only the target `_`.
type Subsystems = BTreeMap<String, BTreeMap<String, Option<Vec<Pair>>>>;

/// The subsystem and the keys of each target that is not turned off.
fn active_targets(subsystems: &Subsystems) -> impl Iterator<Item = (&str, &[Pair])> {
    let is_off = |it: &Pair| it.key == "enable" && it.value == "off";
    let targets = subsystems.iter().flat_map(|(subsystem, targets)| {
        let targets = targets.values().flatten();
        targets.map(|pairs| (subsystem.as_str(), pairs.as_slice()))
    });
    targets.filter(move |(_, pairs)| !pairs.iter().any(is_off))
}

fn variable(subsystem: &str, key: &str) -> String {
    format!("MINIO_{subsystem}_{key}").to_ascii_uppercase()
}

/// The settings in `config/config.json` that Ringfort follows, under their variables' names. [`lost_settings`] reports a document
/// that cannot be read.
pub fn inherited_settings(document: &Document) -> BTreeMap<String, String> {
    let subsystems: Subsystems = parse(document, "").unwrap_or_default();
    let mut inherited = BTreeMap::new();
    for (subsystem, pairs) in active_targets(&subsystems) {
        for Pair { key, value } in pairs.iter().filter(|it| !it.value.is_empty()) {
            let name = variable(subsystem, key);
            if matches!(classify(&name, value).0, Class::Inherited(default) if value != default) {
                inherited.insert(name, value.clone());
            }
        }
    }
    inherited
}

/// Names the settings in `config/config.json` that Ringfort will not follow. Values that may be secret are left out.
pub fn lost_settings(document: &Document) -> Vec<Omission> {
    let subsystems: Subsystems = match parse(document, "") {
        Ok(subsystems) => subsystems,
        Err(why) => {
            let reason = format!("they may restrict rights, but cannot be read: {why}");
            return vec![Omission::skipped("MinIO's settings", reason)];
        }
    };
    let mut omissions = Vec::new();
    for (subsystem, pairs) in active_targets(&subsystems) {
        for Pair { key, value } in pairs.iter().filter(|it| !it.value.is_empty()) {
            let (class, effect) = classify(&variable(subsystem, key), value);
            if matches!(
                class,
                Class::Honoured | Class::Inherited(_) | Class::Harmless
            ) {
                continue;
            }
            let item = format!("MinIO's setting `{subsystem} {key}`");
            let loss = Omission::skipped(&item, format!("not imported: {effect}"));
            if !omissions.contains(&loss) {
                omissions.push(loss);
            }
            if class == Class::Variable {
                // A note, so that no consent code depends on it.
                let advice = provider_variables(subsystem, pairs);
                omissions.extend(advice.map(|it| Omission::note(&item, it)));
                // The target's other keys are lost with it.
                break;
            }
        }
    }
    omissions
}

/// Says which variables stand for a provider's stored settings, quoted for a shell. A provider with a role has none.
fn provider_variables(subsystem: &str, pairs: &[Pair]) -> Option<String> {
    let (_, secret, shown) = PROVIDER_SETTINGS.iter().find(|it| it.0 == subsystem)?;
    let name = |key: &str| variable(subsystem, key);
    let mut variables = vec!["RINGFORT_MINIO_IDENTITY=true".to_owned()];
    for Pair { key, value } in pairs
        .iter()
        .filter(|it| !["", "off"].contains(&it.value.as_str()))
    {
        if key == "role_policy" {
            return None;
        }
        let quoted = format!("{}='{}'", name(key), value.replace('\'', r"'\''"));
        variables.extend(shown.contains(&key.as_str()).then_some(quoted));
    }
    let (secret, variables) = (name(secret), variables.join(" "));
    Some(format!(
        "to keep this provider, set {secret} to its secret, and {variables}"
    ))
}

/// Collects the identities from the documents below `config/iam/`, by their path from there.
pub fn identities(
    documents: &BTreeMap<String, Document>,
    omissions: &mut Vec<Omission>,
) -> IamExport {
    let mut export = IamExport::default();
    // MinIO stores a built-in policy only if somebody has replaced it.
    for name in built_in::NAMES {
        let policy = built_in::source(name).and_then(|it| it.parse().ok());
        let named = policy.map(|policy| (name.to_owned(), policy));
        export.policies.extend(named);
    }

    let mut unreadable = Vec::new();
    for (path, document) in documents {
        if path.starts_with("sts/") {
            let reason = "not imported: their holders must sign in again";
            omissions.push(Omission::note("temporary credentials", reason));
        } else if let Err(why) = add_document(&mut export, path, document) {
            unreadable.push((path, why));
        }
    }

    for (path, why) in unreadable {
        let reason = format!("{}: {why}", withhold_rights(&mut export, path));
        omissions.push(Omission::skipped(&format!("config/iam/{path}"), reason));
    }
    export
}

fn add_document(export: &mut IamExport, path: &str, document: &Document) -> Result<(), String> {
    if let Some(name) = name_in(path, "users/", "/identity.json") {
        export.users.insert(name, parse(document, "/credentials")?);
    } else if let Some(name) = name_in(path, "service-accounts/", "/identity.json") {
        let account = service_account(document)?;
        export.service_accounts.insert(name, account);
    } else if let Some(name) = name_in(path, "groups/", "/members.json") {
        export.groups.insert(name, parse(document, "")?);
    } else if let Some(name) = name_in(path, "policies/", "/policy.json") {
        let stored: Value = parse(document, "")?;
        let policy = stored.get("Policy").unwrap_or(&stored);
        policy.get("Statement").ok_or("it is not a policy")?;
        export.policies.insert(name, policy.clone());
    } else if let Some(name) = name_in(path, "policydb/users/", ".json") {
        export.user_policies.insert(name, parse(document, "")?);
    } else if let Some(name) = name_in(path, "policydb/groups/", ".json") {
        export.group_policies.insert(name, parse(document, "")?);
    } else if let Some(name) = name_in(path, "policydb/sts-users/", ".json") {
        export.external_policies.insert(name, parse(document, "")?);
    } else if parse::<u64>(document, "/version")? != 1 || path != "format.json" {
        return Err("Ringfort does not know this document".to_owned());
    }
    Ok(())
}

/// Only the claims in the token count. The copy beside it can be missing or outdated.
fn service_account(document: &Document) -> Result<ServiceAccount, String> {
    const MALFORMED: &str = "its token is malformed";
    let token: String = parse(document, "/credentials/sessionToken")?;
    let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1).ok_or(MALFORMED)?);
    let mut account: ServiceAccount = parse(document, "/credentials")?;
    account.claims = parse(&claims.map_err(|_| MALFORMED.to_owned()), "")?;
    if account.claims["sa-policy"] != "inherited-policy" {
        let policy = STANDARD.decode(account.claims["sessionPolicy"].as_str().ok_or(MALFORMED)?);
        account.session_policy = parse(&policy.map_err(|_| MALFORMED.to_owned()), "")?;
    }
    Ok(account)
}

/// Takes away the rights that an unreadable document or folder may have denied, and says so.
fn withhold_rights(export: &mut IamExport, path: &str) -> &'static str {
    if let Some(name) = name_in(path, "policies/", "/policy.json") {
        let denial = json!({"Effect": "Deny", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::*"]});
        let policy = json!({"Version": "2012-10-17", "Statement": [denial]});
        export.policies.insert(name, policy);
        return "this policy denies everything here";
    }
    let folder = path.split('/').next().unwrap_or_default();
    if !["", "groups", "policies", "policydb"].contains(&folder) {
        return "not imported";
    }
    let only = name_in(path, "policydb/users/", ".json");
    export.may_lack_denials |= only.as_ref().is_none_or(|it| dn_key(it).is_some());
    for (name, user) in &mut export.users {
        if only.as_ref().is_none_or(|only| only == name) {
            user.status = Status("off".to_owned());
        }
    }
    match only {
        Some(_) => "it may hold a denial, so this user's keys arrive disabled",
        None => "it may hold a denial, so all users' keys arrive disabled",
    }
}

fn name_in(path: &str, prefix: &str, suffix: &str) -> Option<String> {
    Some(path.strip_prefix(prefix)?.strip_suffix(suffix)?.to_owned())
}

/// Reads the value at a JSON pointer. The parser's own message may quote a secret.
fn parse<T: DeserializeOwned>(document: &Document, pointer: &str) -> Result<T, String> {
    let json = serde_json::from_slice::<Value>(document.as_ref()?).ok();
    json.and_then(|json| T::deserialize(json.pointer(pointer)?).ok())
        .ok_or_else(|| "it has an unknown form".to_owned())
}
