//! What a person sends to one gateway: requests to STS, IAM and S3, each on a connection of its own.

use crate::clients::client::Answer;
use crate::clients::document::Element;
use crate::clients::reach::Reach;
use crate::whole::clock::SimulatedClock;
use crate::whole::cluster::Cluster;
use bytes::Bytes;
use hmac::{Hmac, KeyInit as _, Mac as _};
use http_body_util::{BodyExt as _, Full};
use hyper_util::rt::TokioIo;
use ringfort_bench::encode;
use ringfort_bench::sign::sha256_hex;
use ringfort_s3::time::iso8601;
use ringfort_wire::environment::WallClock as _;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long a person waits for an answer.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);
/// The user agent of a secret request.
pub(super) const SECRET: &str = "secret";

/// An access key, or a session.
#[derive(Clone, Debug)]
pub struct Credentials {
    /// The access key id.
    pub id: String,
    /// Its secret.
    pub secret: String,
    /// The token of a session.
    pub token: Option<String>,
}

/// What a gateway makes of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// It does not accept the credentials.
    Stopped,
    /// It accepts them, but their policies refuse.
    Denied,
    /// It serves the request.
    Allowed,
}

/// The way to one gateway. Every error is a refusal or a failure, in words.
#[derive(Clone)]
pub struct Desk {
    pub(super) reach: Arc<dyn Reach>,
    pub(super) gateway: usize,
    clock: SimulatedClock,
}

#[allow(clippy::missing_errors_doc, reason = "the type says what errors are")]
impl Desk {
    /// The way to one of a cluster's gateways.
    #[must_use]
    pub fn new(cluster: &Cluster, gateway: usize) -> Self {
        Self {
            reach: Arc::clone(&cluster.gateways) as _,
            gateway,
            clock: cluster.client_clock.clone(),
        }
    }

    /// AssumeRoleWithLDAPIdentity.
    pub async fn sign_in(&self, login: &str, password: &str) -> Result<Credentials, String> {
        let form = encode::query(&[
            ("Action", "AssumeRoleWithLDAPIdentity"),
            ("LDAPPassword", password),
            ("LDAPUsername", login),
            ("Version", "2011-06-15"),
        ]);
        credentials_in(&self.call(None, form).await?)
    }

    /// CreateAccessKey, for the caller.
    pub async fn create_key(&self, session: &Credentials) -> Result<Credentials, String> {
        let form = "Action=CreateAccessKey&Version=2010-05-08".to_owned();
        credentials_in(&self.call(Some(session), form).await?)
    }

    /// ListAccessKeys, for the caller.
    pub async fn key_ids(&self, session: &Credentials) -> Result<Vec<String>, String> {
        let form = "Action=ListAccessKeys&Version=2010-05-08".to_owned();
        Ok(texts(&self.call(Some(session), form).await?, "AccessKeyId"))
    }

    /// ListBuckets, which both sites of a pair answer. A secret request is one that the restricted group denies.
    pub async fn access(&self, with: &Credentials, is_secret: bool) -> Result<Access, String> {
        let agent = ("user-agent", if is_secret { SECRET } else { "open" });
        let answer = self.send(Some(with), "s3", agent, String::new()).await?;
        match answer.code().as_str() {
            _ if answer.status().is_success() => Ok(Access::Allowed),
            "AccessDenied" => Ok(Access::Denied),
            "InvalidAccessKeyId" | "InvalidToken" | "ExpiredToken" => Ok(Access::Stopped),
            code => Err(format!("{} {code}", answer.status())),
        }
    }

    /// Posts a form to IAM, or to STS if it is unsigned.
    async fn call(&self, with: Option<&Credentials>, form: String) -> Result<Element, String> {
        let kind = ("content-type", "application/x-www-form-urlencoded");
        let answer = self.send(with, "iam", kind, form).await?;
        let document = Element::parse(&answer.body)?;
        match answer.status().is_success() {
            true => Ok(document),
            false => Err(format!(
                "{}: {}",
                texts(&document, "Code").concat(),
                texts(&document, "Message").concat()
            )),
        }
    }

    async fn send(
        &self,
        with: Option<&Credentials>,
        service: &str,
        header: (&'static str, &str),
        body: String,
    ) -> Result<Answer, String> {
        let method = if body.is_empty() { "GET" } else { "POST" };
        let mut headers = vec![("host", self.reach.host(self.gateway))];
        if let Some(with) = with {
            let now_ms = true_ms(&self.clock);
            sign(&mut headers, with, (method, service, &body), now_ms)?;
        }
        let mut request = http::Request::builder().method(method).uri("/");
        for (name, value) in headers {
            request = request.header(name, value);
        }
        let request = request
            .header(header.0, header.1)
            .header("content-length", body.len())
            .body(Full::new(Bytes::from(body)))
            .map_err(text)?;

        let exchange = async {
            let stream = TokioIo::new(self.reach.connect(self.gateway).await.map_err(text)?);
            let shaken = hyper::client::conn::http1::handshake(stream).await;
            let (mut sender, connection) = shaken.map_err(text)?;
            tokio::spawn(connection);
            let response = sender.send_request(request).await.map_err(text)?;
            let (head, body) = response.into_parts();
            let body = body.collect().await.map_err(text)?.to_bytes();
            Ok::<_, String>(Answer { head, body })
        };
        timeout(PATIENCE, exchange).await.map_err(text)?
    }
}

/// The time that a clock would show without its fault.
pub(super) fn true_ms(clock: &SimulatedClock) -> u64 {
    clock.now_ms().saturating_add_signed(-clock.error_ms())
}

pub(super) fn text(error: impl Display) -> String {
    error.to_string()
}

/// Adds the headers of SigV4, for a request to `/` without a query.
fn sign(
    headers: &mut Vec<(&'static str, String)>,
    with: &Credentials,
    (method, service, body): (&str, &str, &str),
    now_ms: u64,
) -> Result<(), String> {
    let time = iso8601(now_ms)[..19].replace(['-', ':'], "") + "Z";
    let scope = format!("{}/us-east-1/{service}/aws4_request", &time[..8]);
    let hash = sha256_hex(body.as_bytes());
    headers.push(("x-amz-content-sha256", hash.clone()));
    headers.push(("x-amz-date", time.clone()));
    headers.extend(with.token.clone().map(|it| ("x-amz-security-token", it)));

    let names = Vec::from_iter(headers.iter().map(|it| it.0)).join(";");
    let lines = Vec::from_iter(headers.iter().map(|it| format!("{}:{}\n", it.0, it.1))).concat();
    let digest = sha256_hex(format!("{method}\n/\n\n{lines}\n{names}\n{hash}").as_bytes());
    let signed = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{digest}");
    let mut key = format!("AWS4{}", with.secret).into_bytes();
    for part in scope.split('/').chain([signed.as_str()]) {
        let mac = Hmac::<sha2::Sha256>::new_from_slice(&key).map_err(text)?;
        key = mac.chain_update(part).finalize().into_bytes().to_vec();
    }
    let (id, signature) = (&with.id, hex::encode(key));
    let value = format!(
        "AWS4-HMAC-SHA256 Credential={id}/{scope}, SignedHeaders={names}, Signature={signature}"
    );
    headers.push(("authorization", value));
    Ok(())
}

/// The texts of all elements with this name, at any depth.
fn texts(element: &Element, name: &str) -> Vec<String> {
    let own = (element.name == name).then(|| element.text.clone());
    let inner = element.children.iter().flat_map(|it| texts(it, name));
    own.into_iter().chain(inner).collect()
}

fn credentials_in(reply: &Element) -> Result<Credentials, String> {
    let field = |name: &str| texts(reply, name).pop();
    Ok(Credentials {
        id: field("AccessKeyId").ok_or("the reply has no key")?,
        secret: field("SecretAccessKey").ok_or("the reply has no secret")?,
        token: field("SessionToken"),
    })
}
