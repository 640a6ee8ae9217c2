//! One request to a site's S3 port or admin port, and what a client knows when it draws one.

use super::super::ends::End;
use super::super::view::VersionName;
use crate::clients::client::Answer;
use crate::clients::cluster::AccessKey;
use crate::random::Random;
use crate::whole::stores::commands::repeat;
use crate::whole::stores::contents::BucketClient;
use http::Method;

/// The bucket with object lock.
pub(super) const LOCKED: &str = "locked";
/// The bucket with ACLs.
pub(super) const SHARED: &str = "shared";
/// The bucket of the second account.
pub(super) const RENTED: &str = "rented";
/// A bucket that does not exist at first.
pub(super) const SPARE: &str = "spare";
pub(super) const BUCKETS: [&str; 4] = [LOCKED, SHARED, RENTED, SPARE];
pub(super) const ACCOUNTS: [&str; 2] = ["root", "tenant"];
/// Both sites have a KMS key of this name.
pub(super) const KMS_KEY: &str = "payroll";
/// A KMS key that neither site has.
pub(super) const MISTYPED_KEY: &str = "mistyped";

pub(super) fn owner_of(bucket: &str) -> &'static str {
    ACCOUNTS[usize::from(bucket == RENTED)]
}

pub(super) fn tenant_key() -> AccessKey {
    AccessKey {
        id: "RFTENANT".to_owned(),
        secret: "a-secret-of-the-second-account".to_owned(),
    }
}

/// A client with an `admin` key of the account.
pub(super) fn client(end: &End, account: &str, bucket: &str) -> BucketClient {
    match account == ACCOUNTS[0] {
        true => BucketClient::new(&end.clients, bucket),
        false => BucketClient::new(&end.clients.with_key(tenant_key()), bucket),
    }
}

/// What a request may refer to.
pub(super) struct Scene {
    pub(super) random: Random,
    pub(super) bucket: &'static str,
    /// Those of the bucket.
    pub(super) versions: Vec<VersionName>,
    /// How many of them are objects.
    pub(super) objects: u64,
    /// The one that a request for a version names.
    pub(super) version: VersionName,
    pub(super) snapshots: Vec<String>,
    /// The id of an access key that an earlier request has created.
    pub(super) access_key: String,
}

#[derive(Clone, Debug)]
pub(super) struct Call {
    /// The account that signs it. `None`: it goes to the admin port.
    account: Option<&'static str>,
    /// Such as `PUT /bucket/key?acl`. Nothing in it is encoded.
    pub(super) line: String,
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) body: String,
}

impl Call {
    pub(super) fn s3(account: &'static str, line: &str) -> Self {
        Self {
            account: Some(account),
            ..Self::admin(line)
        }
    }

    /// The path leaves out `/admin/v1`.
    pub(super) fn admin(line: &str) -> Self {
        Self {
            account: None,
            line: line.to_owned(),
            headers: Vec::new(),
            body: String::new(),
        }
    }

    pub(super) fn header(mut self, name: &'static str, value: &str) -> Self {
        self.headers.push((name, value.to_owned()));
        self
    }

    pub(super) fn headers(self, headers: &[(&'static str, &str)]) -> Self {
        headers
            .iter()
            .fold(self, |call, it| call.header(it.0, it.1))
    }

    pub(super) fn body(mut self, body: impl ToString) -> Self {
        self.body = body.to_string();
        self
    }

    /// Tries again while the site is unavailable. A refusal is an answer.
    pub(super) async fn send(&self, end: &End) -> Result<Answer, String> {
        let (method, target) = self.line.split_once(" /").ok_or("a line has no path")?;
        let method = Method::from_bytes(method.as_bytes()).map_err(|it| it.to_string())?;
        let Some(account) = self.account else {
            return repeat(async || end.admins.send(&method, target, &self.body).await).await;
        };
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let query = query.split_terminator('&');
        let query = Vec::from_iter(query.map(|it| it.split_once('=').unwrap_or((it, ""))));
        let headers = Vec::from_iter(self.headers.iter().map(|it| (it.0, it.1.as_str())));
        client(end, account, path)
            .ask(method, "", &query, &headers, self.body.clone())
            .await
    }

    /// The same, where a refusal is an error.
    pub(super) async fn demand(&self, end: &End) -> Result<Answer, String> {
        let answer = self.send(end).await?;
        match answer.status().is_success() {
            true => Ok(answer),
            false => Err(format!("{}: {:?}", self.line, answer.body)),
        }
    }
}

/// The answer of the admin API to a GET.
pub(super) async fn get_json(end: &End, path: &str) -> Result<serde_json::Value, String> {
    let answer = Call::admin(&format!("GET {path}")).demand(end).await?;
    serde_json::from_slice(&answer.body).map_err(|why| format!("{path}: {why}"))
}

/// The text of the first XML element with this name.
pub(super) fn element(answer: &Answer, name: &str) -> Option<String> {
    let body = String::from_utf8_lossy(&answer.body);
    let rest = body.split_once(&format!("<{name}>"))?.1;
    Some(rest.split_once('<')?.0.to_owned())
}
