//! What happens to each setting if the next start lacks it.

use super::*;
use crate::gateway::GatewayArgs;
use crate::node::NodeArgs;
use crate::server::ServerArgs;
use crate::settings::parse;
use Kept::{Folder, No, Store};
use ringfort_catalog::testing::OneNode;
use std::collections::BTreeSet;

/// Where a setting survives a start that lacks it.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Kept {
    /// The catalog's protections record it.
    Store,
    /// The folder's protections remember it.
    Folder,
    /// It is per process, or another file or record holds it. The reason says why that loses and opens nothing.
    No,
}

/// Classify a new setting by one question: what is lost or opened if the next start lacks it?
#[rustfmt::skip]
const SETTINGS: &[(Kept, &str, &str)] = &[
    (Store, "default-encryption", "new objects would be plaintext"),
    (Store, "default-compression", "new buckets would take more room"),
    (Store, "region", "clients' signatures would fail, and new buckets would get another region"),
    (Store, "people-account", "people would become users of the account root"),
    (Store, "ldap-url oidc-people-issuer", "sign-ins would depend on the gateway, and nobody would notice who has left"),
    (Store, "ldap-bind-dn ldap-group-filter ldap-nested-groups oidc-groups-claim oidc-policy-claim", "people would miss their denials"),
    (Store, "ldap-check-interval ldap-keys-last oidc-keys-last", "a leaver's keys could work for longer"),
    (Store, "ldap-disabled-filter ldap-id-attribute", "a disabled person could get back in"),

    (Folder, "tls-cert tls-key tls-self-signed", "the ports would serve plain HTTP"),
    (Folder, "base-domain public-url", "a request could change another bucket than the one in its host name"),
    (Folder, "audit-target", "the target would miss audit records"),
    (Folder, "cors-origin allow-signature-v2", "MinIO's command line has open defaults for them; elsewhere the default is closed"),
    (Folder, "allow-anonymous-kms", "a takeover has an open default for it"),
    (Folder, "minio-identity", "MinIO's variables could turn a provider on again"),

    (No, "name advertise node-listen disk nodes replicas code partitions leading-slash takeover-from",
        "the folder's other files, the layout or the catalog hold them from the start that gave them"),
    (No, "data FOLDER", "they name the store; the welcome, `status` and the console announce a new one"),
    (No, "config", "it only holds other settings, each of which is judged by itself"),
    (No, "certs-dir config-dir", "they only find --tls-cert"),
    (No, "check quiet join join-file moved-from takeover-consent takeover-silo", "they concern one start; without consent, a start refuses"),
    (No, "store-id", "it describes what is outside the folder, so no folder can keep it"),
    (No, "listen admin-listen address console-address",
        "nodes and gateways keep them in settings.json; a server takes its documented address, and checks every request alike"),
    (No, "s3-listen website-listen website-domain", "less is served"),
    (No, "allow-any-region allow-reserved-bucket-names", "they decide which names are accepted, and give nobody a right"),
    (No, "allow-sse-c-over-http default-object-ownership ldap-tls", "the default is the strictest value"),
    (No, "trusted-proxy", "a forwarded client's address is then unknown: no Allow on it applies, and every Deny does"),
    (No, "setup setup-key-file bucket", "what they have made stays, and a start brings no revoked secret back"),
    (No, "kms-key-file vault-address vault-token-file vault-mount vault-namespace vault-ca-file",
        "the catalog records the source of each key, and requests fail rather than use another"),
    (No, "vault-master-key", "each generation records its key, and only a command makes a new one"),
    (No, "kms-cache-time", "it only delays how soon a key that its source has withdrawn stops working, by five minutes at most"),
    (No, "oidc-issuer oidc-allow-http oidc-audience oidc-client-secret-file oidc-scopes oidc-kubernetes oidc-kubernetes-folder",
        "fewer tokens are accepted, and one without its claims is refused"),
    (No, "ldap-user-base ldap-user-filter ldap-group-base ldap-bind-password-file",
        "a recorded setting needs them, so the start refuses"),
    (No, "ldap-ca-file", "the directory's certificate is still verified, and a private one fails"),
    (No, "zone peer", "they only change routes; the layout holds a node's zone"),
    (No, "index-dir", "an index holds nothing that its disk's log lacks"),
    (No, "tombstone-age orphan-age max-clock-skew-ms",
        "floors and birth bounds keep every value safe: a late operation fails, and nothing returns"),
    (No, "lifecycle-day", "it is for tests, and the default deletes latest"),
    (No, "sweep-interval scrub-interval verify-interval gc-interval down-after out-after back-after slow-after",
        "the same work is done at the default's pace"),
    (No, "moves-at-once repair-rate-mib balance-rate-mib background-floor-mib spin-down-after", "they only change speed"),
    (No, "disk-reserve-mib index-cache-mib body-memory-mib download-stall-timeout drain-delay drain-timeout",
        "they size resources, and every acknowledged write stays"),
];

fn names_of<T: clap::Args>() -> Vec<String> {
    let command = T::augment_args(clap::Command::new("process"));
    let name = |it: &clap::Arg| it.get_long().unwrap_or("FOLDER").to_owned();
    command.get_arguments().map(name).collect()
}

fn classified(class: Option<Kept>) -> Vec<&'static str> {
    let rows = SETTINGS
        .iter()
        .filter(|it| class.is_none_or(|class| it.0 == class));
    rows.flat_map(|it| it.1.split(' ')).collect()
}

/// Starts a process in `data`, and returns the settings that it runs with.
fn start(data: &Path, given: &str, defaults: &str) -> Value {
    let (given, defaults) = (parse(given).unwrap(), parse(defaults).unwrap());
    let (remembered, flags) = Remembered::recall(data, &given, &defaults).unwrap();
    remembered.save(data, OneNode::default().catalog().audit_log());
    fields(&without_turned_off(&flags).unwrap()).unwrap().into()
}

fn settings(text: &str) -> Value {
    fields(&parse(text).unwrap()).unwrap().into()
}

const OPEN: &str = "cors-origin = ['*']\nallow-signature-v2 = true";

#[test]
fn every_setting_is_classified_once() {
    let all = [
        names_of::<ServerArgs>(),
        names_of::<NodeArgs>(),
        names_of::<GatewayArgs>(),
    ]
    .concat();
    let all = BTreeSet::from_iter(all.iter().map(String::as_str));
    let mut listed = classified(None);
    listed.sort_unstable();
    assert_eq!(listed, Vec::from_iter(all));
    assert_eq!(
        BTreeSet::from_iter(classified(Some(Store))),
        BTreeSet::from(RECORDED)
    );
}

#[test]
fn a_switch_compares_every_setting_but_those_of_one_site() {
    let all = names_of::<GatewayFlags>();
    for name in OF_ONE_SITE.split_whitespace() {
        assert!(all.iter().any(|it| it == name), "{name} is no setting");
    }

    let given = "website-listen = '127.0.0.1:80'\nldap-nested-groups = false\nldap-tls = 'off'\noidc-audience = ['a', 'b']";
    let found = serde_json::to_value(visible(&parse(given).unwrap()).unwrap()).unwrap();
    let expected = serde_json::json!({ "website-listen": "true", "oidc-audience": "a,b" });
    assert_eq!(found, expected);
}

#[tokio::test]
async fn a_start_keeps_each_remembered_setting_that_it_lacks() {
    let files = "tls-cert = ['/a.crt']\ntls-key = ['/a.key']\nbase-domain = ['s3.example']\naudit-target = 'siem'
        cors-origin = ['https://app.example']\nallow-signature-v2 = false\nminio-identity = false
        allow-anonymous-kms = false\npublic-url = 'https://s3.example'";
    let self_signed = "tls-self-signed = true\ncors-origin = ['none']\nallow-signature-v2 = false";
    let mut seen = BTreeSet::new();
    for given in [files, self_signed] {
        let folder = tempfile::tempdir().unwrap();
        for given_now in [given, "", ""] {
            assert_eq!(start(folder.path(), given_now, OPEN), settings(given));
        }
        seen.extend(settings(given).as_object().unwrap().keys().cloned());
    }
    assert_eq!(
        seen,
        classified(Some(Folder))
            .into_iter()
            .map(str::to_owned)
            .collect()
    );
}

#[tokio::test]
async fn only_an_explicit_value_turns_a_remembered_setting_off_or_replaces_it() {
    let folder = tempfile::tempdir().unwrap();
    let all = "tls-cert = ['/a.crt']\ntls-key = ['/a.key']\nbase-domain = ['s3.example']\naudit-target = 'siem'";
    let others = "base-domain = ['s3.example']\naudit-target = 'siem'\n";
    for (given, used) in [
        (all, all.to_owned()),
        (
            "tls-cert = ['/both.pem']",
            format!("{others}tls-cert = ['/both.pem']"),
        ),
        (
            "tls-self-signed = true",
            format!("{others}tls-self-signed = true"),
        ),
        ("tls-cert = ['none']", others.to_owned()),
        (
            "base-domain = ['none']\naudit-target = 'none'",
            String::new(),
        ),
    ] {
        for given in [given, ""] {
            // A gateway's oldest memory is a default, and must not return.
            let found = start(folder.path(), given, "base-domain = ['first.example']");
            assert_eq!(found, settings(&used), "{given}");
        }
    }
    start(folder.path(), "tls-self-signed = true", "");
    start(folder.path(), "tls-self-signed = false", "");
    assert_eq!(start(folder.path(), "", ""), settings(""));
}

#[tokio::test]
async fn a_setting_that_opens_something_ends_with_its_flag() {
    let folder = tempfile::tempdir().unwrap();
    start(
        folder.path(),
        &format!("{OPEN}\nminio-identity = true\ntrusted-proxy = ['10.0.0.1']"),
        "",
    );
    assert!(!folder.path().join(FILE).exists());
    start(folder.path(), "cors-origin = ['https://app.example']", OPEN);
    assert_eq!(start(folder.path(), "", ""), settings(""));
}

#[test]
fn a_start_states_its_recorded_settings_as_flags_take_them() {
    let given = "default-encryption = 'none'\nldap-url = 'ldaps://a'\nldap-nested-groups = false\npublic-url = 'https://a'";
    let mut stated = Protections::default();
    add_stated(&parse(given).unwrap(), &mut stated).unwrap();
    let stated = Vec::from_iter(
        stated
            .0
            .iter()
            .map(|(name, value)| format!("{name} {value}")),
    );
    assert_eq!(
        stated,
        [
            "default-encryption none",
            "ldap-nested-groups none",
            "ldap-url ldaps://a"
        ]
    );
}
