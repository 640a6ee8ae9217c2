//! Signs and sends requests exactly as a test writes them, even with repeated headers and parameters.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use hmac::{Hmac, KeyInit as _, Mac as _};
use http_body_util::{BodyExt as _, Full};
use hyper_util::rt::TokioIo;
use ringfort_admin_api::client::AdminClient;
use ringfort_bench::encode;
use ringfort_bench::sign::sha256_hex;
use ringfort_catalog::{NewKey, Role};
use ringfort_gateway::Gateway;
use ringfort_gateway::config::GatewayConfig;
use ringfort_s3::time::iso8601;
use ringfort_tests::clients::client::Answer;
use ringfort_tests::clients::cluster::AccessKey;
use ringfort_tests::clients::reach::Reach as _;
use ringfort_tests::whole::calm::on_cluster;
use ringfort_tests::whole::cluster::Cluster;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

type Pairs = Vec<(String, String)>;

#[derive(Clone, Debug, Default)]
pub(super) struct Request {
    method: String,
    path: String,
    query: Pairs,
    headers: Pairs,
    /// If there are any, the request is a form upload.
    fields: Pairs,
    body: String,
}

/// A request from a line such as `PUT /bucket?acl`, in which nothing is encoded.
pub(super) fn request(line: &str) -> Request {
    let (method, uri) = line.split_once(' ').unwrap();
    let (path, query) = uri.split_once('?').unwrap_or((uri, ""));
    let plain = Request {
        method: method.to_owned(),
        path: encode::path(path),
        ..Request::default()
    };
    query.split_terminator('&').fold(plain, |request, pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        request.parameter(name, value)
    })
}

impl Request {
    pub(super) fn header(mut self, name: &str, value: &str) -> Self {
        self.headers
            .push((name.to_ascii_lowercase(), value.to_owned()));
        self
    }

    pub(super) fn without_header(mut self, name: &str) -> Self {
        self.headers.retain(|(other, _)| other != name);
        self
    }

    pub(super) fn parameter(mut self, name: &str, value: &str) -> Self {
        self.query
            .push((encode::component(name), encode::component(value)));
        self
    }

    pub(super) fn field(mut self, name: &str, value: &str) -> Self {
        self.fields.push((name.to_owned(), value.to_owned()));
        self
    }

    pub(super) fn body(mut self, body: &str) -> Self {
        body.clone_into(&mut self.body);
        self
    }

    fn query_text(&self, is_sorted: bool) -> String {
        let mut pairs = self.query.clone();
        if is_sorted {
            pairs.sort();
        }
        let pairs = pairs.iter().map(|(name, value)| format!("{name}={value}"));
        pairs.collect::<Vec<_>>().join("&")
    }
}

struct Signer<'a> {
    key: &'a AccessKey,
    time: String,
    scope: String,
}

const ALGORITHM: &str = "AWS4-HMAC-SHA256";

impl Signer<'_> {
    fn signature(&self, text: &str) -> String {
        let secret = format!("AWS4{}", self.key.secret).into_bytes();
        hex::encode(
            self.scope
                .split('/')
                .chain([text])
                .fold(secret, |key, text| {
                    let mac = Hmac::<sha2::Sha256>::new_from_slice(&key).unwrap();
                    mac.chain_update(text).finalize().into_bytes().to_vec()
                }),
        )
    }

    fn sign(&self, request: Request) -> Request {
        let Self { key, time, scope } = self;
        let hash = sha256_hex(request.body.as_bytes());
        let request = request
            .header("x-amz-date", time)
            .header("x-amz-content-sha256", &hash);
        let mut headers: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (name, value) in &request.headers {
            headers.entry(name).or_default().push(value.trim());
        }
        let names = headers.keys().copied().collect::<Vec<_>>().join(";");
        let mut lines = vec![
            request.method.clone(),
            request.path.clone(),
            request.query_text(true),
        ];
        lines.extend(
            headers
                .iter()
                .map(|(name, values)| format!("{name}:{}", values.join(","))),
        );
        lines.extend([String::new(), names.clone(), hash]);
        let digest = sha256_hex(lines.join("\n").as_bytes());
        let signature = self.signature(&format!("{ALGORITHM}\n{time}\n{scope}\n{digest}"));
        let proof = format!(
            "{ALGORITHM} Credential={}/{scope}, SignedHeaders={names}, Signature={signature}",
            key.id
        );
        request.header("authorization", &proof)
    }

    /// Signs a form with a policy that allows any value in each of its fields.
    fn sign_form(&self, form: Request) -> Request {
        let form = form
            .field("x-amz-algorithm", ALGORITHM)
            .field(
                "x-amz-credential",
                &format!("{}/{}", self.key.id, self.scope),
            )
            .field("x-amz-date", &self.time);
        let any = form
            .fields
            .iter()
            .map(|(name, _)| json!(["starts-with", format!("${name}"), ""]));
        let conditions: Vec<Value> = any.chain([json!({"bucket": form.path[1..]})]).collect();
        let policy = json!({"expiration": "2090-01-01T00:00:00Z", "conditions": conditions});
        let policy = BASE64_STANDARD.encode(policy.to_string());
        let form = form
            .field("policy", &policy)
            .field("x-amz-signature", &self.signature(&policy))
            .field("file", "x");
        let parts = form.fields.iter().map(|(name, value)| {
            format!("--cut\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
        });
        let body = parts.collect::<Vec<_>>().concat() + "--cut--\r\n";
        form.header("content-type", "multipart/form-data; boundary=cut")
            .body(&body)
    }
}

/// Someone who sends requests.
#[derive(Clone)]
pub(super) struct Client {
    pub(super) cluster: Arc<Cluster>,
    gateway: usize,
    name: String,
    key: Option<AccessKey>,
}

/// Runs a test with an administrator of the account `root`.
pub(super) fn as_root<F: Future<Output = ()>>(test: impl FnOnce(Client) -> F + Send + 'static) {
    on_cluster(1, async move |cluster| {
        let nobody = Client {
            cluster,
            gateway: 0,
            name: String::new(),
            key: None,
        };
        test(nobody.with_key("root", Role::Admin).await).await;
    });
}

/// The text of the first element with this name.
pub(super) fn element(answer: &Answer, name: &str) -> String {
    elements(answer, name).remove(0)
}

pub(super) fn elements(answer: &Answer, name: &str) -> Vec<String> {
    let (body, open) = (String::from_utf8_lossy(&answer.body), format!("<{name}>"));
    let rests = body.split(&open).skip(1);
    rests
        .map(|rest| rest.split_once('<').unwrap().0.to_owned())
        .collect()
}

pub(super) fn statement(effect: &str, action: &str, condition: Option<Value>) -> Value {
    let mut statement = json!({"Effect": effect, "Action": action, "Resource": "*"});
    if let Some(condition) = condition {
        statement["Condition"] = condition;
    }
    statement
}

impl Client {
    pub(super) fn anonymous(&self) -> Self {
        Self {
            key: None,
            ..self.clone()
        }
    }

    /// The same client at another gateway.
    pub(super) fn through(&self, gateway: usize) -> Self {
        Self {
            gateway,
            ..self.clone()
        }
    }

    pub(super) fn gateway(&self) -> Arc<Gateway> {
        let machine = self.cluster.gateways.0[self.gateway].lock();
        Arc::clone(&machine.running.as_ref().unwrap().1)
    }

    /// The admin API of its gateway, with the admin token.
    pub(super) fn admin(&self) -> AdminClient {
        self.cluster.admin(self.gateway)
    }

    /// Restarts all gateways with other settings.
    pub(super) async fn reconfigure(&self, change: impl Fn(&mut GatewayConfig)) {
        for machine in &self.cluster.gateways.0 {
            let mut machine = machine.lock();
            change(&mut machine.config);
            machine.crash();
            machine.start();
        }
        for gateway in 0..self.cluster.gateways.0.len() {
            self.through(gateway).must(request("GET /")).await;
        }
    }

    /// A new standalone key.
    pub(super) async fn with_key(&self, account: &str, role: Role) -> Self {
        let gateway = self.gateway();
        let new = NewKey {
            id: None,
            secret: None,
            name: String::new(),
            role,
            buckets: None,
            owner: Some(account.to_owned()),
        };
        let made = gateway.catalog().create_key(new).await.unwrap();
        let key = Some(AccessKey {
            id: made.id.clone(),
            secret: made.secret.clone(),
        });
        Self {
            key,
            ..self.clone()
        }
    }

    /// A new user without permissions.
    pub(super) async fn user(&self, name: &str) -> Self {
        self.iam("CreateUser", &[("UserName", name)]).await;
        self.key_of_user(name).await
    }

    pub(super) async fn key_of_user(&self, name: &str) -> Self {
        let made = self.iam("CreateAccessKey", &[("UserName", name)]).await;
        let key = Some(AccessKey {
            id: element(&made, "AccessKeyId"),
            secret: element(&made, "SecretAccessKey"),
        });
        Self {
            key,
            name: name.to_owned(),
            ..self.clone()
        }
    }

    pub(super) async fn set_policy(&self, user: &Self, statements: &[Value]) {
        let policy = json!({"Version": "2012-10-17", "Statement": statements}).to_string();
        let fields = [
            ("UserName", user.name.as_str()),
            ("PolicyName", "only"),
            ("PolicyDocument", &policy),
        ];
        self.iam("PutUserPolicy", &fields).await;
    }

    async fn iam(&self, action: &str, fields: &[(&str, &str)]) -> Answer {
        let form = format!(
            "Action={action}&Version=2010-05-08&{}",
            encode::query(fields)
        );
        let call = request("POST /").header("content-type", "application/x-www-form-urlencoded");
        let answer = self.send_to("iam", call.body(&form)).await;
        assert!(answer.status().is_success(), "{form}: {answer:?}");
        answer
    }

    /// Sends a request that must succeed.
    pub(super) async fn must(&self, request: Request) -> Answer {
        let answer = self.send(request.clone()).await;
        assert!(answer.status().is_success(), "{request:?}: {answer:?}");
        answer
    }

    pub(super) async fn status(&self, request: Request) -> u16 {
        self.send(request).await.status().as_u16()
    }

    pub(super) async fn send(&self, request: Request) -> Answer {
        self.send_to("s3", request).await
    }

    pub(super) async fn send_to(&self, service: &str, request: Request) -> Answer {
        let mut request = match request.headers.iter().any(|(name, _)| name == "host") {
            true => request,
            false => request.header("host", "gateway"),
        };
        if let Some(key) = &self.key {
            let now = iso8601(self.cluster.client_clock.environment(0).now_ms());
            let time = now[..19].replace(['-', ':'], "") + "Z";
            let scope = format!("{}/us-east-1/{service}/aws4_request", &time[..8]);
            let signer = Signer { key, time, scope };
            request = if request.fields.is_empty() {
                signer.sign(request)
            } else {
                signer.sign_form(request)
            };
        }
        let uri = format!("{}?{}", request.path, request.query_text(false));
        let mut sent = http::Request::builder()
            .method(request.method.as_str())
            .uri(uri.trim_end_matches('?'))
            .header("content-length", request.body.len());
        for (name, value) in &request.headers {
            sent = sent.header(name, value.as_bytes());
        }
        let sent = sent.body(Full::new(Bytes::from(request.body.clone())));
        let stream = TokioIo::new(self.cluster.gateways.connect(self.gateway).await.unwrap());
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await.unwrap();
        tokio::spawn(connection);
        let (head, body) = sender
            .send_request(sent.unwrap())
            .await
            .unwrap()
            .into_parts();
        let is_endless = head
            .headers
            .get("content-type")
            .is_some_and(|it| it == "text/event-stream");
        let body = if is_endless {
            Bytes::new()
        } else {
            body.collect().await.unwrap().to_bytes()
        };
        let answer = Answer { head, body };
        // Otherwise a mistake in this client would pass for a denial.
        assert_ne!(answer.code(), "SignatureDoesNotMatch", "{request:?}");
        answer
    }
}
