//! The settings for people from an LDAP directory.

use crate::failure::Failure;
use crate::settings::gateway::GatewayFlags;
use crate::settings::kms::{authorities, secret_file};
use axum::http::Uri;
use ringfort_access::people::LdapPeople;
use ringfort_catalog::dn_key;
use ringfort_directory::{GroupFilter, LdapDirectory, Search, ServerConfig, Tls, UserFilter};
use ringfort_kms::SecretText;
use ringfort_tls::Trust;
use ringfort_wire::environment::Environment;
use std::sync::Arc;
use std::time::Duration;

/// Validates the settings and their files. The directory is not contacted. `password` counts unless a file is named.
pub(crate) fn people(
    flags: &GatewayFlags,
    password: Option<String>,
    environment: &Environment,
) -> Result<Option<LdapPeople>, Failure> {
    let Some(url) = &flags.ldap_url else {
        return flags.refuse_any(&["ldap-"], "--ldap-url").map(|()| None);
    };
    let server = server(flags, url, password)?;
    let mut users = search(
        "user",
        &flags.ldap_user_base,
        flags.ldap_user_filter.as_deref(),
        UserFilter::parse,
    )?;
    let is_nested = flags.ldap_nested_groups.unwrap_or_default();
    let filter = flags.ldap_group_filter.as_deref();
    let has_groups = is_nested || filter.is_some() || !flags.ldap_group_base.is_empty();
    let groups = has_groups.then(|| {
        search("group", &flags.ldap_group_base, filter, |it| {
            GroupFilter::parse(it, is_nested)
        })
    });
    if let Some(filter) = &flags.ldap_disabled_filter {
        let set = users.filter.set_disabled(filter);
        set.map_err(|why| Failure::usage(format!("--ldap-disabled-filter {filter} {why}")))?;
    }
    let name = flags.ldap_id_attribute.as_deref().unwrap_or("entryUUID");
    if name.is_empty() || name.contains(|it: char| !it.is_ascii_alphanumeric() && it != '-') {
        return Err(Failure::usage("--ldap-id-attribute takes one attribute"));
    }
    let directory = LdapDirectory::new(server, users, groups.transpose()?, environment.clone());

    let check_every = flags
        .ldap_check_interval
        .map_or(LdapPeople::CHECK_EVERY, |it| it.0);
    let keys_last = flags
        .ldap_keys_last
        .map_or(LdapPeople::KEYS_LAST, |it| it.0);
    if check_every < Duration::from_secs(1) {
        return Err(Failure::usage("--ldap-check-interval must be at least 1s"));
    }
    if keys_last <= check_every {
        return Err(Failure::usage(
            "--ldap-keys-last must be longer than --ldap-check-interval, or keys pause between checks",
        ));
    }
    Ok(Some(LdapPeople {
        directory: Arc::new(directory),
        check_every,
        keys_last,
    }))
}

fn server(
    flags: &GatewayFlags,
    url: &str,
    password: Option<String>,
) -> Result<ServerConfig, Failure> {
    // The URL is not repeated, because it may have a password.
    let (is_ldaps, host, port) = parse_url(url).ok_or_else(|| {
        Failure::usage("--ldap-url must be one URL without a path, such as ldaps://ldap.example.com or ldap://ldap.example.com:389")
    })?;
    let tls = tls(flags, is_ldaps)?;
    if host.starts_with('[') && !matches!(tls, Tls::Off) {
        return Err(Failure::usage(
            "--ldap-url needs the server's name for TLS, not an IPv6 address",
        ));
    }
    let password = match &flags.ldap_bind_password_file {
        Some(path) => Some(secret_file("--ldap-bind-password-file", path)?),
        None => password.map(|it| SecretText::new(move || Ok(it.clone()))),
    };
    let dn = flags.ldap_bind_dn.clone().filter(|it| !it.is_empty());
    if dn.is_some() != password.is_some() {
        return Err(Failure::usage(
            "give both --ldap-bind-dn and --ldap-bind-password-file, or neither to search anonymously",
        ));
    }
    Ok(ServerConfig {
        host,
        port,
        is_ldaps,
        tls,
        account: dn.zip(password),
    })
}

/// Whether it is `ldaps`, the host and the port.
fn parse_url(url: &str) -> Option<(bool, String, u16)> {
    let (scheme, address) = url.trim_end_matches('/').split_once("://")?;
    let (is_ldaps, usual_port) = match scheme.to_ascii_lowercase().as_str() {
        "ldaps" => (true, 636),
        "ldap" => (false, 389),
        _ => return None,
    };
    let uri: Uri = url.parse().ok()?;
    let host = uri
        .host()
        .filter(|it| !it.is_empty() && !it.contains([',', ';']))?;
    let port = match address.strip_prefix(host)? {
        "" => usual_port,
        rest => rest.strip_prefix(':')?.parse().ok()?,
    };
    Some((is_ldaps, host.to_owned(), port))
}

fn tls(flags: &GatewayFlags, is_ldaps: bool) -> Result<Tls, Failure> {
    let unsafely = |tls, risk: &str| {
        flags.refuse_any(&["ldap-ca-file"], "--ldap-tls verify")?;
        tracing::warn!("{risk}: see --ldap-tls");
        Ok(tls)
    };
    match (
        flags.ldap_tls.as_deref().unwrap_or("verify"),
        &flags.ldap_ca_file,
    ) {
        ("verify", Some(path)) => authorities(path).map(Tls::Verified),
        ("verify", None) => Trust::system_and(None)
            .map(Tls::Verified)
            .map_err(|_| Failure::usage("this machine trusts no authority: give --ldap-ca-file")),
        ("skip-verify", _) => unsafely(
            Tls::Unverified,
            "the directory's certificate is not checked, so an impostor could get people's passwords",
        ),
        ("off", _) if !is_ldaps => unsafely(
            Tls::Off,
            "people's passwords travel to the directory in the clear",
        ),
        _ => Err(Failure::usage(
            "--ldap-tls must be verify or skip-verify, or off with an ldap:// URL",
        )),
    }
}

/// Reads `--ldap-KIND-base` and `--ldap-KIND-filter`.
fn search<F>(
    kind: &str,
    bases: &[String],
    filter: Option<&str>,
    parse: impl Fn(&str) -> Result<F, &'static str>,
) -> Result<Search<F>, Failure> {
    let bases = bases.iter().flat_map(|it| it.split(';')).map(str::trim);
    let bases = Vec::from_iter(bases.filter(|it| !it.is_empty()).map(str::to_owned));
    let filter = filter.filter(|_| !bases.is_empty()).ok_or_else(|| {
        Failure::usage(format!("to find {kind}s in the directory, give both --ldap-{kind}-base and --ldap-{kind}-filter"))
    })?;
    if let Some(wrong) = bases.iter().find(|it| dn_key(it).is_none()) {
        return Err(Failure::usage(format!(
            "--ldap-{kind}-base {wrong}: give a DN, such as ou={kind}s,dc=example,dc=com"
        )));
    }
    let filter = parse(filter)
        .map_err(|why| Failure::usage(format!("--ldap-{kind}-filter {filter} {why}")))?;
    Ok(Search { bases, filter })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::settings::{layered, parse};

    fn read(changes: &str) -> Result<Option<LdapPeople>, Failure> {
        let usual = "ldap-url = 'ldap://a.invalid'\nldap-tls = 'off'\nldap-user-base = 'dc=a'\nldap-user-filter = '(uid=%s)'";
        let flags: GatewayFlags = layered(&[&parse(changes).unwrap(), &parse(usual).unwrap()])?;
        people(&flags, None, &Environment::os())
    }

    #[test]
    fn a_mistake_is_refused_with_the_flag_to_change() {
        assert_eq!(
            read("").unwrap().unwrap().directory.address(),
            "ldap://a.invalid:389"
        );
        for (changes, reason) in [
            ("ldap-url = 'ldaps://a.invalid'", "--ldap-tls must be"),
            ("ldap-tls = 'yes'", "--ldap-tls must be"),
            ("ldap-ca-file = 'ca.pem'", "needs --ldap-tls verify"),
            ("ldap-bind-dn = 'cn=a'", "--ldap-bind-password-file"),
            ("ldap-user-base = 'dc=a;people'", "--ldap-user-base people"),
            (
                "ldap-user-filter = '(uid=ann)'",
                "--ldap-user-filter (uid=ann) must",
            ),
            ("ldap-group-base = 'dc=a'", "--ldap-group-filter"),
            ("ldap-nested-groups = true", "--ldap-group-base"),
            (
                "ldap-group-base = 'dc=a'\nldap-group-filter = '(cn=*)'",
                "%d",
            ),
            ("ldap-disabled-filter = '(a=b'", "is no LDAP filter"),
            ("ldap-disabled-filter = '(uid=%s)'", "neither %s"),
            ("ldap-id-attribute = 'a,b'", "one attribute"),
            ("ldap-id-attribute = ''", "one attribute"),
            ("ldap-keys-last = '5m'", "longer than"),
            ("ldap-check-interval = '0'", "at least 1s"),
        ] {
            let refusal = read(changes).unwrap_err().message;
            assert!(refusal.contains(reason), "{changes}: {refusal}");
        }
        let alone = |settings| people(&parse(settings).unwrap(), None, &Environment::os());
        assert_eq!(
            alone("ldap-keys-last = '1h'").unwrap_err().message,
            "--ldap-keys-last needs --ldap-url"
        );
        assert!(alone("ldap-nested-groups = false").unwrap().is_none());
    }

    #[test]
    fn tls_is_verified_by_default() {
        // On a machine without trusted certificate authorities, the start is refused. It never skips verification.
        assert!(matches!(
            tls(&GatewayFlags::default(), false),
            Ok(Tls::Verified(_)) | Err(_)
        ));
    }

    #[test]
    fn a_url_names_one_server() {
        assert_eq!(parse_url("ldaps://a/"), Some((true, "a".to_owned(), 636)));
        assert_eq!(
            parse_url("ldap://[::1]:1"),
            Some((false, "[::1]".to_owned(), 1))
        );
        for wrong in [
            "a:636",
            "https://a",
            "ldap://",
            "ldap://a:70000",
            "ldap://a/dc=b",
            "ldap://u:p@a",
            "ldap://a,b",
            "ldap://a ldap://b",
        ] {
            assert_eq!(parse_url(wrong), None, "{wrong}");
        }
    }
}
