//! Checks an operator's definition of a target, and turns it into a client's configuration.
//!
//! Messages name the options of `ringfort target create`. They never quote the URL, which may contain a secret.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::HeaderValue;
use http::uri::Authority;
use percent_encoding::percent_decode_str;
use ringfort_admin_api::target::{SaslMechanism, TargetDefinition, TargetKind};
use ringfort_catalog::Definition;
use ringfort_targets::{
    self as targets, AmqpConfig, KafkaConfig, Login, NatsConfig, NatsLogin, Server, SigningKey,
    TargetConfig, WebhookConfig,
};
use ringfort_tls::Trust;
use serde::{Deserialize, Serialize};

/// AMQP's limit on names. Kafka's is a little lower, and its brokers check it.
const NAME_BYTES_MAX: usize = 255;

/// Each scheme's kind, whether it uses TLS, and its default port.
const SCHEMES: [(&str, TargetKind, bool, u16); 8] = [
    ("http", TargetKind::Webhook, false, 80),
    ("https", TargetKind::Webhook, true, 443),
    ("kafka", TargetKind::Kafka, false, 9092),
    ("kafka+tls", TargetKind::Kafka, true, 9093),
    ("nats", TargetKind::Nats, false, 4222),
    ("nats+tls", TargetKind::Nats, true, 4222),
    ("amqp", TargetKind::Amqp, false, 5672),
    ("amqps", TargetKind::Amqp, true, 5671),
];

/// A target in the catalog.
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
pub struct StoredTarget(pub TargetDefinition);

#[cfg(test)]
ringfort_pins::pin_json!(TargetDefinition);

impl Definition for StoredTarget {
    const KIND: &'static str = "target";

    fn validate(&self, _name: &str) -> Result<(), String> {
        // A secret with text before `whsec_` would be used as a different key, and the receiver would reject every signature.
        let secret = self.0.signing_secret.as_deref();
        if secret.is_some_and(|it| it.find("whsec_").is_some_and(|at| at > 0)) {
            let why =
                "the signing secret has quotes or other text before whsec_: give only the secret";
            return Err(why.to_owned());
        }
        to_config(&self.0).map(drop)
    }
}

/// A target's URL.
pub(crate) struct Address<'a> {
    pub(crate) kind: TargetKind,
    scheme: &'static str,
    has_tls: bool,
    /// Not empty.
    servers: Vec<Server>,
    /// What follows the servers.
    path: &'a str,
}

impl<'a> Address<'a> {
    pub(crate) fn parse(url: &'a str) -> Result<Self, String> {
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        let known = SCHEMES.iter().find(|it| it.0.eq_ignore_ascii_case(scheme));
        let &(scheme, kind, has_tls, default_port) = known.ok_or_else(|| {
            let schemes = SCHEMES.map(|it| format!("{}://", it.0)).join(", ");
            format!("the URL must start with one of {schemes}")
        })?;
        let (servers, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        if servers.contains('@') {
            return Err(
                "the URL must not contain credentials: use --user and --password-file".into(),
            );
        }
        let servers = servers.split(',').map(|it| server(it, default_port));
        let servers: Vec<Server> = servers
            .collect::<Option<_>>()
            .ok_or("the URL must name each server as HOST or HOST:PORT")?;
        let is_cluster = matches!(kind, TargetKind::Kafka | TargetKind::Nats);
        if is_cluster && !matches!(path, "" | "/") {
            return Err(format!(
                "a {scheme}:// URL has no path: use --topic or --subject"
            ));
        }
        if !is_cluster && servers.len() > 1 {
            return Err(format!("a {scheme}:// URL names only one server"));
        }
        Ok(Self {
            kind,
            scheme,
            has_tls,
            servers,
            path,
        })
    }

    /// Where messages go, without a webhook's path and query.
    pub(crate) fn describe(&self, definition: &TargetDefinition) -> String {
        let servers: Vec<String> = self.servers.iter().map(Server::to_string).collect();
        let mut text = format!("{}://{}", self.scheme, servers.join(","));
        if self.kind == TargetKind::Amqp {
            text.push_str(self.path);
        }
        for (label, name) in names(definition) {
            text.extend(name.as_ref().map(|name| format!(" {label}={name}")));
        }
        text
    }
}

fn server(text: &str, default_port: u16) -> Option<Server> {
    let authority: Authority = text.parse().ok()?;
    let host = Some(authority.host()).filter(|host| !host.is_empty())?;
    let port = match authority.port_u16() {
        None if host == text => default_port,
        port => port.filter(|port| *port != 0)?,
    };
    Some(Server {
        host: host.to_owned(),
        port,
    })
}

/// The names that say where a broker puts messages.
fn names(definition: &TargetDefinition) -> [(&'static str, &Option<String>); 4] {
    [
        ("topic", &definition.topic),
        ("subject", &definition.subject),
        ("exchange", &definition.exchange),
        ("routing-key", &definition.routing_key),
    ]
}

pub(crate) fn to_config(definition: &TargetDefinition) -> Result<TargetConfig, String> {
    let address = Address::parse(&definition.url)?;
    refuse_unused(definition, &address)?;
    for (option, name) in names(definition) {
        if name
            .as_ref()
            .is_some_and(|it| it.is_empty() || it.len() > NAME_BYTES_MAX)
        {
            return Err(format!("--{option} must have 1 to {NAME_BYTES_MAX} bytes"));
        }
    }
    let login = login(definition)?;
    let trust = || address.has_tls.then(|| trust(definition)).transpose();
    Ok(match address.kind {
        TargetKind::Webhook => TargetConfig::Webhook(webhook(definition, login)?),
        TargetKind::Kafka => TargetConfig::Kafka(KafkaConfig {
            servers: address.servers.clone(),
            topic: definition.topic.clone().ok_or("Kafka needs --topic")?,
            trust: trust()?,
            login: login.map(|login| (mechanism(definition.sasl_mechanism), login)),
        }),
        TargetKind::Nats => TargetConfig::Nats(NatsConfig {
            servers: address.servers.clone(),
            subject: subject(definition)?,
            trust: trust()?,
            login: login
                .map(NatsLogin::Password)
                .or(definition.token.clone().map(NatsLogin::Token)),
        }),
        TargetKind::Amqp if definition.exchange.is_none() && definition.routing_key.is_none() => {
            return Err("AMQP needs --exchange, or a queue's name as --routing-key".into());
        }
        TargetKind::Amqp => TargetConfig::Amqp(AmqpConfig {
            server: address.servers[0].clone(),
            virtual_host: virtual_host(address.path)?,
            exchange: definition.exchange.clone().unwrap_or_default(),
            routing_key: definition.routing_key.clone().unwrap_or_default(),
            trust: trust()?,
            login: login.ok_or("AMQP needs --user and --password-file")?,
        }),
    })
}

#[rustfmt::skip]
fn refuse_unused(given: &TargetDefinition, address: &Address<'_>) -> Result<(), String> {
    use TargetKind::{Amqp, Kafka, Nats, Webhook};
    let kind = address.kind;
    let unused = [
        (given.topic.is_some() && kind != Kafka, "--topic is only for Kafka"),
        (given.sasl_mechanism.is_some() && (kind != Kafka || given.user.is_none()), "--sasl-mechanism is only for Kafka with --user"),
        (given.subject.is_some() && kind != Nats, "--subject is only for NATS"),
        (given.exchange.is_some() && kind != Amqp, "--exchange is only for AMQP"),
        (given.routing_key.is_some() && kind != Amqp, "--routing-key is only for AMQP"),
        (given.signing_secret.is_some() && kind != Webhook, "a signing secret is only for webhooks"),
        (given.token.is_some() && !matches!(kind, Webhook | Nats), "a token is only for webhooks and NATS"),
        (given.token.is_some() && given.user.is_some(), "give a token or a user, not both"),
        (given.ca_pem.is_some() && !address.has_tls, "--target-ca-file needs a URL with TLS: https, kafka+tls, nats+tls or amqps"),
    ];
    unused.iter().find(|it| it.0).map_or(Ok(()), |it| Err(it.1.to_owned()))
}

fn login(definition: &TargetDefinition) -> Result<Option<Login>, String> {
    match (definition.user.clone(), definition.password.clone()) {
        (Some(user), Some(password)) => Ok(Some(Login { user, password })),
        (None, None) => Ok(None),
        _ => Err(
            "give --user together with its password: --password-file, or RINGFORT_TARGET_PASSWORD"
                .into(),
        ),
    }
}

pub(crate) fn trust(definition: &TargetDefinition) -> Result<Trust, String> {
    let pem = definition.ca_pem.as_deref().map(str::as_bytes);
    Trust::system_and(pem).map_err(|why| format!("--target-ca-file {why}"))
}

fn webhook(definition: &TargetDefinition, login: Option<Login>) -> Result<WebhookConfig, String> {
    let basic = login.map(|Login { user, password }| {
        format!(
            "Basic {}",
            BASE64_STANDARD.encode(format!("{user}:{password}"))
        )
    });
    // As in MinIO, a token of two words brings its own scheme.
    let bearer = definition
        .token
        .as_ref()
        .map(|token| match token.contains(' ') {
            true => token.clone(),
            false => format!("Bearer {token}"),
        });
    let authorization = basic
        .or(bearer)
        .map(|it| HeaderValue::from_bytes(it.as_bytes()))
        .transpose();
    Ok(WebhookConfig {
        url: (definition.url.parse()).map_err(|_| "the URL has characters that must be escaped")?,
        signing_key: SigningKey::parse(definition.signing_secret.as_deref().unwrap_or_default())?,
        authorization: authorization.map_err(|_| "the token has control characters")?,
    })
}

fn mechanism(named: Option<SaslMechanism>) -> targets::SaslMechanism {
    match named {
        None | Some(SaslMechanism::Plain) => targets::SaslMechanism::Plain,
        Some(SaslMechanism::ScramSha256) => targets::SaslMechanism::ScramSha256,
        Some(SaslMechanism::ScramSha512) => targets::SaslMechanism::ScramSha512,
    }
}

fn subject(definition: &TargetDefinition) -> Result<String, String> {
    let subject = definition.subject.clone().ok_or("NATS needs --subject")?;
    let is_word =
        |word: &str| !matches!(word, "" | "*" | ">") && !word.contains(char::is_whitespace);
    if !subject.split('.').all(is_word) {
        return Err("--subject must be words between dots, without wildcards or spaces".into());
    }
    Ok(subject)
}

fn virtual_host(path: &str) -> Result<String, String> {
    let name = percent_decode_str(path.strip_prefix('/').unwrap_or(path)).decode_utf8();
    match name {
        Ok(name) if name.is_empty() => Ok("/".to_owned()),
        Ok(name) if name.len() <= NAME_BYTES_MAX && !path.contains(['?', '#']) => Ok(name.into()),
        _ => Err("the path of an AMQP URL must be the name of a virtual host".into()),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn describe(url: &str, mut rest: Value) -> Result<String, String> {
        rest["url"] = url.into();
        let definition: TargetDefinition = serde_json::from_value(rest).unwrap();
        to_config(&definition)?;
        Ok(Address::parse(url)?.describe(&definition))
    }

    #[test]
    fn a_description_has_no_secret() {
        let secret = "hidden-hidden-hidden";
        for (url, rest, expected) in [
            (
                "https://a.test/hidden?hidden",
                json!({"signing_secret": secret, "token": secret}),
                "https://a.test:443",
            ),
            (
                "kafka://a,[::1]:9",
                json!({"topic": "t", "user": "u", "password": secret}),
                "kafka://a:9092,[::1]:9 topic=t",
            ),
            (
                "nats://a/",
                json!({"subject": "s3.x", "token": secret}),
                "nats://a:4222 subject=s3.x",
            ),
            (
                "amqp://a/v%2F",
                json!({"exchange": "e", "user": "u", "password": secret}),
                "amqp://a:5672/v%2F exchange=e",
            ),
        ] {
            assert_eq!(describe(url, rest).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn a_mistake_gets_a_sentence_that_names_it() {
        let login = json!({"routing_key": "q", "user": "u", "password": "hidden"});
        for (url, rest, word) in [
            ("mqtt://a", json!({}), "must start with"),
            ("a.test", json!({}), "must start with"),
            ("http://", json!({}), "HOST"),
            ("http://a:99999/hidden", json!({}), "HOST"),
            ("http://a,b", json!({}), "only one server"),
            ("http://a/hid den", json!({}), "escaped"),
            ("amqp://u:hidden@a", json!({}), "credentials"),
            ("http://a", json!({"topic": "t"}), "--topic"),
            ("http://a", json!({"ca_pem": "x"}), "TLS"),
            ("http://a", json!({"signing_secret": "hidden"}), "16 bytes"),
            ("kafka://a", json!({}), "--topic"),
            ("kafka://a/topic", json!({}), "no path"),
            (
                "kafka://a",
                json!({"topic": "t", "password": "hidden"}),
                "--user",
            ),
            (
                "kafka+tls://a",
                json!({"topic": "t", "ca_pem": "hidden"}),
                "--target-ca-file",
            ),
            ("nats://a", json!({"subject": "s3.>"}), "wildcards"),
            ("amqp://a", json!({}), "--exchange"),
            ("amqp://a", json!({"exchange": "e".repeat(256)}), "255"),
            ("amqp://a?heartbeat=5", login, "virtual host"),
        ] {
            let why = describe(url, rest).unwrap_err();
            assert!(
                why.contains(word) && !why.contains("hidden"),
                "{url}: {why}"
            );
        }
    }
}
