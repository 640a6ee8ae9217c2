//! The providers of identities: a directory, OpenID Connect providers and Kubernetes.

use super::Plan;
use crate::failure::Failure;
use crate::secrets::{self, read_spellings};
use crate::settings::gateway::GatewayFlags;
use crate::settings::minio_identity::{self, ProviderExtras};
use crate::settings::minio_variables::MinioVariables;
use crate::settings::{ldap, oidc, protections};
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;

impl Plan {
    /// Validates their settings. MinIO's variables count if the store `is_made_with` them, or by `--minio-identity`: an upgrade must
    /// not turn on what an earlier release has ignored. Returns whether they have counted.
    pub(crate) fn add_providers(
        &mut self,
        variables: &mut MinioVariables,
        is_made_with: bool,
    ) -> Result<bool, Failure> {
        let choice = self.flags.minio_identity;
        if !minio_identity::are_set(variables) {
            self.flags.refuse_any(
                &["minio-identity"],
                "MINIO_IDENTITY_LDAP_* or MINIO_IDENTITY_OPENID_*",
            )?;
        } else if choice.unwrap_or(is_made_with) {
            let extras = minio_identity::take(&mut self.flags, variables);
            extras.and_then(|it| self.set_providers(it)).map_err(|mut failure| {
                failure.message += " (MINIO_IDENTITY_* sets flags here; --minio-identity=false ignores those variables)";
                failure
            })?;
            return Ok(true);
        } else if choice.is_none() {
            tracing::warn!(
                "MINIO_IDENTITY_* counts only for a store that was created with it: to use it here, give --minio-identity"
            );
        }
        self.set_providers(ProviderExtras::default())
            .map(|()| false)
    }

    fn set_providers(&mut self, extras: ProviderExtras) -> Result<(), Failure> {
        let flags = &self.flags;
        let mut issuers = oidc::issuers(flags)?;
        if let Some((issuer, url)) = issuers.first_mut().zip(extras.discovery_url) {
            issuer.locate_by(url);
        }
        if issuers.is_empty() {
            let others = [
                "oidc-allow-",
                "oidc-client-",
                "oidc-groups-",
                "oidc-policy-",
            ];
            flags.refuse_any(&others, "--oidc-issuer, the URL of the provider")?;
        }
        self.admin.oidc_client_secret = match &flags.oidc_client_secret_file {
            Some(path) => Some(read_spellings(path)?.into()),
            None => extras.client_secret.map(|it| [it].into()),
        };

        let people = &mut self.gateway.people;
        people.ldap = ldap::people(flags, extras.bind_password, &self.environment)?;
        people.openid = oidc::people(flags, &issuers)?;
        if people.ldap.is_none() && people.openid.is_none() {
            flags.refuse_any(
                &["people-account"],
                "--ldap-url, --oidc-groups-claim or --oidc-policy-claim",
            )?;
        }
        match flags.people_account.as_deref() {
            Some("" | OPERATORS_ACCOUNT) => {
                return Err(Failure::usage(format!(
                    "--people-account must name an account other than {OPERATORS_ACCOUNT}: operators sign in with a role"
                )));
            }
            Some(account) => account.clone_into(&mut people.account),
            None => {}
        }

        // MinIO's variables have added flags, and the people's issuer need not be named.
        let stated = GatewayFlags {
            region: None,
            oidc_people_issuer: people.openid.as_ref().map(|it| it.issuer.to_string()),
            ..flags.clone()
        };
        protections::add_stated(&stated, &mut self.gateway.protections)?;
        self.gateway.visible_flags = protections::visible(&stated)?;

        self.gateway.oidc_kubernetes = oidc::kubernetes(flags, &issuers, &secrets::environment)?;
        self.gateway.oidc_issuers = issuers;
        self.gateway.oidc_audiences.clone_from(&flags.oidc_audience);
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::drain::DrainOptions;
    use crate::listen::or_loopback;
    use crate::settings::parse;

    const OPENID: &str =
        "MINIO_IDENTITY_OPENID_CONFIG_URL=https://a.invalid/.well-known/openid-configuration
        MINIO_IDENTITY_OPENID_CLIENT_ID=store";

    /// Whether people can sign in.
    fn is_on(settings: &str, lines: &str, is_made_with: bool) -> Result<bool, String> {
        let drain = DrainOptions::new(None, None);
        let mut plan = Plan::new(
            "data".into(),
            None,
            or_loopback(None, 0),
            (&parse(settings).unwrap(), &GatewayFlags::default()),
            drain,
        )
        .unwrap();
        let mut variables = MinioVariables::of_lines(lines).unwrap();
        plan.add_providers(&mut variables, is_made_with)
            .map_err(|it| it.message)?;
        Ok(plan.gateway.people.openid.is_some())
    }

    #[test]
    fn an_upgrade_turns_no_variable_on() {
        assert_eq!(is_on("", OPENID, false), Ok(false));
        assert_eq!(is_on("", OPENID, true), Ok(true));
        assert_eq!(is_on("minio-identity = true", OPENID, false), Ok(true));
        assert_eq!(is_on("minio-identity = false", OPENID, true), Ok(false));
        assert_eq!(is_on("", "", true), Ok(false));
    }

    #[test]
    fn people_never_become_operators() {
        assert_eq!(is_on("people-account = 'staff'", OPENID, true), Ok(true));
        let refusal = is_on("people-account = 'ringfort:operators'", OPENID, true).unwrap_err();
        assert!(refusal.starts_with("--people-account must"), "{refusal}");
    }

    #[test]
    fn a_setting_without_a_provider_is_refused() {
        for settings in [
            "minio-identity = true",
            "people-account = 'a'",
            "oidc-allow-http = true",
            "oidc-groups-claim = 'a'",
            "oidc-client-secret-file = 'a'",
            "oidc-kubernetes-folder = 'a'",
        ] {
            assert!(
                is_on(settings, "", false).unwrap_err().contains(" needs "),
                "{settings}"
            );
        }
    }
}
