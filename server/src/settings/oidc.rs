//! The OpenID Connect providers whose tokens gateways exchange for credentials.

use crate::failure::Failure;
use crate::input::text::boolean;
use crate::secrets::{self, Lookup};
use crate::settings::gateway::GatewayFlags;
use crate::settings::kms::{authorities, secret_file};
use ringfort_access::oidc::{Issuer, Kubernetes};
use ringfort_access::people::OpenIdPeople;
use ringfort_http_client::{PooledClient, Proxies};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Where Kubernetes mounts a pod's credentials.
const POD_FOLDER: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Reads `--oidc-issuer`, and refuses settings that would have no effect.
pub(crate) fn issuers(flags: &GatewayFlags) -> Result<Vec<Issuer>, Failure> {
    let (given, audiences) = (&flags.oidc_issuer, &flags.oidc_audience);
    let allows_http = flags.oidc_allow_http.unwrap_or_default();
    let issuers = given.iter().map(|it| Issuer::parse(it.trim(), allows_http));
    let issuers: Result<Vec<Issuer>, String> = issuers.collect();
    let issuers = issuers.map_err(|why| Failure::usage(format!("--oidc-issuer: {why}")))?;
    match (issuers.is_empty(), audiences.is_empty()) {
        (false, true) => Err(Failure::usage(
            "--oidc-issuer needs --oidc-audience, the client id that the provider has for this cluster",
        )),
        (true, false) => Err(Failure::usage(
            "--oidc-audience needs --oidc-issuer, the URL of the provider",
        )),
        _ => Ok(issuers),
    }
}

/// The provider whose people become users, if a claim is named. It is always one of `issuers`.
pub(crate) fn people(
    flags: &GatewayFlags,
    issuers: &[Issuer],
) -> Result<Option<OpenIdPeople>, Failure> {
    let claims = [&flags.oidc_groups_claim, &flags.oidc_policy_claim];
    if claims == [&None; 2] {
        let needs = "--oidc-groups-claim or --oidc-policy-claim";
        return flags
            .refuse_any(
                &["oidc-people-issuer", "oidc-keys-last", "oidc-scopes"],
                needs,
            )
            .map(|()| None);
    }
    if claims.into_iter().flatten().any(String::is_empty) {
        return Err(Failure::usage(
            "--oidc-groups-claim and --oidc-policy-claim take the name of a claim, such as groups",
        ));
    }
    let issuer = match (&flags.oidc_people_issuer, issuers) {
        (Some(url), _) => issuers.iter().find(|it| it.is(url)),
        (None, [only]) => Some(only),
        (None, _) => None,
    };
    let (issuer, audience) = issuer.zip(flags.oidc_audience.first()).ok_or_else(|| {
        Failure::usage(
            "--oidc-people-issuer must name the one --oidc-issuer whose people become users",
        )
    })?;
    let keys_last = flags
        .oidc_keys_last
        .map_or(OpenIdPeople::KEYS_LAST, |it| it.0);
    if keys_last < Duration::from_secs(1) {
        return Err(Failure::usage("--oidc-keys-last must be at least 1s"));
    }
    let scopes = flags.oidc_scopes.iter().flat_map(|it| it.split([',', ' ']));
    Ok(Some(OpenIdPeople {
        issuer: issuer.clone(),
        audience: audience.clone(),
        groups_claim: flags.oidc_groups_claim.clone(),
        policy_claim: flags.oidc_policy_claim.clone(),
        // Only MinIO's variables locate a provider.
        has_minio_names: issuer.is_located(),
        scopes: scopes
            .filter(|it| !it.is_empty())
            .map(str::to_owned)
            .collect(),
        keys_last,
    }))
}

/// The cluster of `--oidc-kubernetes`. It is never one of `issuers`, so its workloads never become users.
pub(crate) fn kubernetes(
    flags: &GatewayFlags,
    issuers: &[Issuer],
    lookup: Lookup<'_>,
) -> Result<Option<Kubernetes>, Failure> {
    let Some(audience) = &flags.oidc_kubernetes else {
        return flags
            .refuse_any(&["oidc-kubernetes-"], "--oidc-kubernetes")
            .map(|()| None);
    };
    let refusal = |why: &str| Failure::usage(format!("--oidc-kubernetes {why}"));
    if matches!(boolean(audience), "" | "true" | "false") {
        return Err(refusal(
            "is no switch: give the audience of the pods' tokens, such as ringfort",
        ));
    }
    let address = lookup("KUBERNETES_SERVICE_HOST").zip(lookup("KUBERNETES_SERVICE_PORT"));
    let api_server = match address {
        Some((host, port)) if host.contains(':') => format!("https://[{host}]:{port}"),
        Some((host, port)) => format!("https://{host}:{port}"),
        None => {
            return Err(refusal(
                "works only in a pod, which has KUBERNETES_SERVICE_HOST and _PORT: elsewhere, use --oidc-issuer",
            ));
        }
    };

    let folder = flags
        .oidc_kubernetes_folder
        .as_deref()
        .unwrap_or(Path::new(POD_FOLDER));
    let path = folder.join("token");
    let issuer = secrets::read_line(&path)
        .map_err(|it| it.message)
        .and_then(|it| Kubernetes::issuer_of(&it));
    let issuer = issuer.map_err(|why| {
        refusal(&format!(
            "needs the pod's token, so set automountServiceAccountToken: {why}"
        ))
    })?;
    if issuers.iter().any(|it| it.name() == issuer.name()) {
        return Err(refusal(&format!(
            "already trusts {issuer}: leave that out of --oidc-issuer"
        )));
    }
    let trust = authorities(&folder.join("ca.crt"))?;
    Ok(Some(Kubernetes {
        issuer,
        audience: audience.clone(),
        api_server,
        token: secret_file("the pod's token", &path)?,
        http: Arc::new(PooledClient::new(Some(trust), Proxies::Never)),
    }))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    use crate::settings::parse;
    use ringfort_control::file::{Secrecy, write_durably};

    #[test]
    fn people_come_from_one_named_issuer_and_the_first_audience() {
        let read = |settings: &str| {
            let flags: GatewayFlags =
                parse(&format!("oidc-audience = ['console', 'ci']\n{settings}")).unwrap();
            let issuers = issuers(&flags).unwrap();
            let found = people(&flags, &issuers).map_err(|failure| failure.message);
            found.map(|it| it.map(|it| format!("{} {}", it.issuer, it.audience)))
        };
        let one = "oidc-issuer = ['https://a']";
        let two = "oidc-issuer = ['https://a', 'https://b']\noidc-groups-claim = 'groups'";
        assert_eq!(read(one), Ok(None));
        assert_eq!(
            read(&format!("{one}\noidc-policy-claim = 'p'"))
                .unwrap()
                .unwrap(),
            "https://a console"
        );
        assert_eq!(
            read(&format!("{two}\noidc-people-issuer = 'https://b/'"))
                .unwrap()
                .unwrap(),
            "https://b console"
        );
        for (settings, reason) in [
            (two.to_owned(), "--oidc-people-issuer"),
            (
                format!("{two}\noidc-people-issuer = 'https://c'"),
                "--oidc-people-issuer",
            ),
            (
                format!("{one}\noidc-keys-last = '1d'"),
                "needs --oidc-groups-claim",
            ),
            (format!("{one}\noidc-groups-claim = ''"), "name of a claim"),
        ] {
            assert!(read(&settings).unwrap_err().contains(reason), "{settings}");
        }
    }

    #[test]
    fn the_cluster_is_never_an_issuer_of_people() {
        let folder = tempfile::tempdir().unwrap();
        let refusal = |audience: &str, is_in_pod: bool| {
            let flags = GatewayFlags {
                oidc_kubernetes: Some(audience.to_owned()),
                oidc_kubernetes_folder: Some(folder.path().to_owned()),
                ..GatewayFlags::default()
            };
            let lookup = |_: &str| is_in_pod.then(|| "1".to_owned());
            kubernetes(&flags, &["https://a".parse().unwrap()], &lookup)
                .unwrap_err()
                .message
        };
        assert!(refusal("Off", true).contains("no switch"));
        assert!(refusal("pods", false).contains("only in a pod"));
        assert!(refusal("pods", true).contains("automountServiceAccountToken"));
        // {"alg":"ES256"} and {"iss":"https://a"}.
        let token = b"eyJhbGciOiJFUzI1NiJ9.eyJpc3MiOiJodHRwczovL2EifQ.AA";
        write_durably(&folder.path().join("token"), token, Secrecy::Secret).unwrap();
        assert!(refusal("pods", true).contains("leave that out of --oidc-issuer"));
    }

    #[test]
    fn a_provider_needs_an_audience() {
        let read = |issuer: &[&str], audience: &[&str]| {
            let owned = |texts: &[&str]| texts.iter().map(ToString::to_string).collect::<Vec<_>>();
            let flags = GatewayFlags {
                oidc_issuer: owned(issuer),
                oidc_audience: owned(audience),
                ..GatewayFlags::default()
            };
            issuers(&flags).map_err(|failure| failure.message)
        };
        assert!(read(&[], &[]).unwrap().is_empty());
        assert_eq!(read(&["https://idp.example"], &["store"]).unwrap().len(), 1);
        let refused = read(&["https://idp.example"], &[]).unwrap_err();
        assert!(refused.contains("--oidc-audience"));
        assert!(read(&[], &["store"]).unwrap_err().contains("--oidc-issuer"));
        let plain = read(&["http://idp.example"], &["store"]).unwrap_err();
        assert!(plain.contains("https://"), "{plain}");
    }
}
