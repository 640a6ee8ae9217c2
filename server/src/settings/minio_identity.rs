//! MinIO's variables for LDAP and OpenID Connect, as Ringfort's settings.
//!
//! `--ldap-url` and `--oidc-issuer` each replace all variables of their kind, so that no password reaches another server. Other flags
//! replace one variable. What is not taken here gets the usual warning.

use crate::failure::Failure;
use crate::settings::gateway::GatewayFlags;
use crate::settings::minio_variables::MinioVariables;
use ringfort_access::oidc::Issuer;

const LDAP: &str = "MINIO_IDENTITY_LDAP_";
const OPENID: &str = "MINIO_IDENTITY_OPENID_";

/// What no flag can hold. Ringfort's own settings take secrets only from files.
#[derive(Default)]
pub(crate) struct ProviderExtras {
    pub(crate) bind_password: Option<String>,
    pub(crate) client_secret: Option<String>,
    /// Where the discovery document of the first `--oidc-issuer` is.
    pub(crate) discovery_url: Option<String>,
}

/// Whether there are any such variables.
pub(crate) fn are_set(variables: &MinioVariables) -> bool {
    variables.has(LDAP) || variables.has(OPENID)
}

/// Fills in the flags that the variables stand for.
pub(crate) fn take(
    flags: &mut GatewayFlags,
    variables: &mut MinioVariables,
) -> Result<ProviderExtras, Failure> {
    Ok(ProviderExtras {
        bind_password: take_ldap(flags, variables)?,
        ..take_openid(flags, variables)?
    })
}

fn take_ldap(
    flags: &mut GatewayFlags,
    variables: &mut MinioVariables,
) -> Result<Option<String>, Failure> {
    let name = |part| format!("{LDAP}{part}");
    if flags.ldap_url.is_some() || !is_enabled(variables, &name("ENABLE"))? {
        return Ok(None);
    }
    let Some(address) = variables.take(&name("SERVER_ADDR")) else {
        return Ok(None);
    };
    if variables.has(&name("SRV_RECORD_NAME")) {
        return Err(Failure::usage(format!(
            "SRV records are not looked up: unset {LDAP}SRV_RECORD_NAME, and name a server in {LDAP}SERVER_ADDR"
        )));
    }

    // As in MinIO, StartTLS wins over SERVER_INSECURE, and the port is 636 with either.
    let has_starttls = variables.take_switch(&name("SERVER_STARTTLS"))?;
    let is_plain = variables.take_switch(&name("SERVER_INSECURE"))? && !has_starttls;
    let is_unverified = variables.take_switch(&name("TLS_SKIP_VERIFY"))?;
    let scheme = if has_starttls || is_plain {
        "ldap"
    } else {
        "ldaps"
    };
    let has_port = address.contains(':') && !address.ends_with(']');
    let port = if has_port { "" } else { ":636" };
    flags.ldap_url = Some(format!("{scheme}://{address}{port}"));
    if is_plain || is_unverified {
        let tls = if is_plain { "off" } else { "skip-verify" };
        flags.ldap_tls.get_or_insert_with(|| tls.to_owned());
    }

    for (flag, part) in [
        (&mut flags.ldap_user_filter, "USER_DN_SEARCH_FILTER"),
        (&mut flags.ldap_group_filter, "GROUP_SEARCH_FILTER"),
    ] {
        *flag = flag.take().or_else(|| variables.take(&name(part)));
    }
    for (flag, part) in [
        (&mut flags.ldap_user_base, "USER_DN_SEARCH_BASE_DN"),
        (&mut flags.ldap_group_base, "GROUP_SEARCH_BASE_DN"),
    ] {
        if flag.is_empty() {
            flag.extend(variables.take(&name(part)));
        }
    }
    let has_file = flags.ldap_bind_password_file.is_some();
    let password = (!has_file)
        .then(|| variables.take(&name("LOOKUP_BIND_PASSWORD")))
        .flatten();
    // Without a password, MinIO searches anonymously.
    if flags.ldap_bind_dn.is_none() && (has_file || password.is_some()) {
        flags.ldap_bind_dn = variables.take(&name("LOOKUP_BIND_DN"));
    }
    Ok(password)
}

/// Takes the provider whose claim names policies. MinIO has at most one, whose variables may end in a name. Its other providers give
/// everybody the policies in `ROLE_POLICY`, and ignore claims.
fn take_openid(
    flags: &mut GatewayFlags,
    variables: &mut MinioVariables,
) -> Result<ProviderExtras, Failure> {
    if !flags.oidc_issuer.is_empty() {
        return Ok(ProviderExtras::default());
    }
    let has_roles = variables.suffixes(&format!("{OPENID}ROLE_POLICY"));
    for suffix in variables.suffixes(&format!("{OPENID}CONFIG_URL")) {
        let name = |part| format!("{OPENID}{part}{suffix}");
        if has_roles.contains(&suffix) || !is_enabled(variables, &name("ENABLE"))? {
            continue;
        }
        // Without those claims, people would lose their policies, and policies their denials.
        if variables.take_switch(&name("CLAIM_USERINFO"))? {
            return Err(Failure::usage(format!(
                "Ringfort reads claims only from tokens: let the provider put them there, and then unset {}",
                name("CLAIM_USERINFO")
            )));
        }
        let url = variables.take(&name("CONFIG_URL")).unwrap_or_default();
        flags.oidc_issuer.push(Issuer::url_in(&url).to_owned());
        flags
            .oidc_audience
            .splice(..0, variables.take(&name("CLIENT_ID")));
        flags.oidc_policy_claim.get_or_insert_with(|| {
            let prefix = variables.take(&name("CLAIM_PREFIX")).unwrap_or_default();
            prefix
                + variables
                    .take(&name("CLAIM_NAME"))
                    .as_deref()
                    .unwrap_or("policy")
        });
        let scopes = flags.oidc_scopes.take();
        flags.oidc_scopes = scopes.or_else(|| variables.take(&name("SCOPES")));
        let has_file = flags.oidc_client_secret_file.is_some();
        return Ok(ProviderExtras {
            bind_password: None,
            client_secret: (!has_file)
                .then(|| variables.take(&name("CLIENT_SECRET")))
                .flatten(),
            discovery_url: Some(url),
        });
    }
    Ok(ProviderExtras::default())
}

/// A provider is on unless its switch says otherwise.
fn is_enabled(variables: &mut MinioVariables, switch: &str) -> Result<bool, Failure> {
    let is_set = variables.suffixes(switch).contains(&String::new());
    Ok(variables.take_switch(switch)? || !is_set)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::settings::parse;

    const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";

    /// The flags, the secrets, and the names of the variables that are left.
    fn read(
        settings: &str,
        prefix: &str,
        lines: &str,
    ) -> Result<(GatewayFlags, ProviderExtras, Vec<String>), Failure> {
        let lines = String::from_iter(lines.split(' ').map(|it| format!("{prefix}{it}\n")));
        let mut variables = MinioVariables::of_lines(&lines).unwrap();
        let mut flags = parse(settings).unwrap();
        let secrets = take(&mut flags, &mut variables)?;
        Ok((flags, secrets, variables.suffixes(prefix)))
    }

    #[test]
    fn the_directory_is_reached_as_minio_reaches_it() {
        for (lines, url, tls) in [
            ("SERVER_ADDR=a", Some("ldaps://a:636"), None),
            (
                "SERVER_ADDR=a:1 TLS_SKIP_VERIFY=on",
                Some("ldaps://a:1"),
                Some("skip-verify"),
            ),
            (
                "SERVER_ADDR=a SERVER_INSECURE=on",
                Some("ldap://a:636"),
                Some("off"),
            ),
            (
                "SERVER_ADDR=a:1 SERVER_INSECURE=on SERVER_STARTTLS=on",
                Some("ldap://a:1"),
                None,
            ),
            ("SERVER_ADDR=a ENABLE=off", None, None),
        ] {
            let (flags, ..) = read("", LDAP, lines).unwrap();
            assert_eq!(
                (flags.ldap_url.as_deref(), flags.ldap_tls.as_deref()),
                (url, tls),
                "{lines}"
            );
        }
        assert!(read("", LDAP, "SERVER_ADDR=a SRV_RECORD_NAME=ldap").is_err());
    }

    #[test]
    fn a_secret_goes_only_to_its_own_server() {
        let lines =
            "SERVER_ADDR=a LOOKUP_BIND_DN=cn=a LOOKUP_BIND_PASSWORD=p USER_DN_ATTRIBUTES=mail";
        let (_, secrets, left) = read("", LDAP, lines).unwrap();
        assert_eq!(
            (secrets.bind_password.unwrap(), left),
            ("p".to_owned(), vec!["USER_DN_ATTRIBUTES".to_owned()])
        );
        let (_, secrets, left) = read("ldap-url = 'ldaps://b'", LDAP, lines).unwrap();
        assert_eq!((secrets.bind_password, left.len()), (None, 4));
        let lines = format!("CONFIG_URL=https://a{DISCOVERY_PATH} CLIENT_SECRET=s");
        assert!(read("", OPENID, &lines).unwrap().1.client_secret.is_some());
        assert!(
            read("oidc-issuer = ['https://b']", OPENID, &lines)
                .unwrap()
                .1
                .client_secret
                .is_none()
        );
    }

    #[test]
    fn claims_from_userinfo_are_refused() {
        let lines = format!("CONFIG_URL_A=https://a{DISCOVERY_PATH} CLAIM_USERINFO_A=");
        assert!(
            read("", OPENID, &format!("{lines}off"))
                .unwrap()
                .2
                .is_empty()
        );
        let refusal = read("", OPENID, &format!("{lines}on")).err().unwrap();
        assert!(refusal.message.contains("CLAIM_USERINFO_A"));
    }

    #[test]
    fn claims_count_only_where_minio_reads_them() {
        let roles =
            format!("CONFIG_URL=https://a{DISCOVERY_PATH} CLIENT_ID=a ROLE_POLICY=readonly");
        let (flags, _, left) = read("", OPENID, &roles).unwrap();
        assert_eq!((flags.oidc_policy_claim, left.len()), (None, 3));
        let both = format!(
            "{roles} CONFIG_URL_B=https://b/realm{DISCOVERY_PATH} CLIENT_ID_B=b CLAIM_PREFIX_B=s3/"
        );
        let (flags, _, left) = read("oidc-audience = ['ci']", OPENID, &both).unwrap();
        assert_eq!(flags.oidc_issuer, ["https://b/realm"]);
        assert_eq!(flags.oidc_audience, ["b", "ci"]);
        assert_eq!(
            (flags.oidc_policy_claim.as_deref(), left.len()),
            (Some("s3/policy"), 3)
        );
    }
}
