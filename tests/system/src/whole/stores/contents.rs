//! What a bucket really holds, as a client reads it.

use super::commands::repeat;
use crate::clients::body;
use crate::clients::client::{Answer, Client, Request};
use crate::clients::cluster::Cluster as Clients;
use crate::clients::document::Element;
use crate::model::digest::md5_base64;
use bytes::Bytes;
use http::Method;
use std::collections::BTreeMap;
use std::time::Duration;

/// Each key's versions, oldest first.
pub(super) type Contents = BTreeMap<String, Vec<Entry>>;

/// A version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) id: String,
    /// To the second.
    pub(super) modified: String,
    /// `None`: it is a delete marker.
    pub(super) object: Option<Object>,
}

/// What any store keeps of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Object {
    /// Of its bytes.
    pub(super) digest: String,
    pub(super) metadata: Vec<String>,
    pub(super) tags: Vec<String>,
    pub(super) has_hold: bool,
    /// The end of its retention, or nothing. Such dates sort as text.
    pub(super) retained_until: String,
}

/// A client of one bucket, which tries again while the cluster fails.
pub(super) struct BucketClient {
    client: Client,
    name: String,
}

impl BucketClient {
    pub(super) fn new(clients: &Clients, name: &str) -> Self {
        Self {
            client: Client::new(clients, Duration::from_secs(10)),
            name: name.to_owned(),
        }
    }

    pub(super) async fn create(
        &mut self,
        is_versioned: bool,
        has_locks: bool,
    ) -> Result<(), String> {
        const ENABLED: &str =
            "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        let lock = [("x-amz-bucket-object-lock-enabled", "true")];
        let headers = &lock[..usize::from(has_locks)];
        self.send(Method::PUT, "", &[], headers, "").await?;
        if is_versioned && !has_locks {
            let query = [("versioning", "")];
            self.send(Method::PUT, "", &query, &[], ENABLED).await?;
        }
        Ok(())
    }

    /// Stores a body that names itself, and returns its version id.
    pub(super) async fn put(
        &mut self,
        key: &str,
        (name, bytes): (&str, usize),
        headers: &[(&str, &str)],
    ) -> Result<String, String> {
        let body = body::of(&body::id(name, bytes)).unwrap_or_default();
        let answer = self.send(Method::PUT, key, &[], headers, body).await?;
        let id = answer.header("x-amz-version-id");
        Ok(id.unwrap_or("null").to_owned())
    }

    /// The same for an upload that may be refused.
    pub(super) async fn try_put(
        &mut self,
        key: &str,
        bytes: usize,
    ) -> Result<Option<String>, String> {
        let body = body::of(&body::id("tried", bytes)).unwrap_or_default();
        let answer = self.ask(Method::PUT, key, &[], &[], body).await?;
        Ok(answer.header("x-amz-version-id").map(str::to_owned))
    }

    pub(super) async fn release_hold(&mut self, key: &str, id: Option<&str>) -> Result<(), String> {
        const RELEASE: &str = "<LegalHold><Status>OFF</Status></LegalHold>";
        let mut query = vec![("legal-hold", "")];
        query.extend(id.map(|id| ("versionId", id)));
        self.send(Method::PUT, key, &query, &[], RELEASE)
            .await
            .map(drop)
    }

    pub(super) async fn delete_version(&mut self, key: &str, id: &str) -> Result<(), String> {
        let query = [("versionId", id)];
        let deleted = self.send(Method::DELETE, key, &query, &[], "").await;
        deleted.map(drop)
    }

    /// Reads every version.
    pub(super) async fn contents(&mut self) -> Result<Contents, String> {
        let mut contents = self.listing().await?;
        for (key, entries) in &mut contents {
            for entry in entries.iter_mut().filter(|it| it.object.is_some()) {
                entry.object = Some(self.object(key, &entry.id).await?);
            }
        }
        Ok(contents)
    }

    /// The same with blank objects.
    pub(super) async fn listing(&mut self) -> Result<Contents, String> {
        let (mut contents, mut page) = (Contents::new(), Element::default());
        while page.text_of("IsTruncated") != "false" {
            let mut query = vec![
                ("key-marker", page.text_of("NextKeyMarker")),
                ("version-id-marker", page.text_of("NextVersionIdMarker")),
            ];
            query.retain(|(_, marker)| !marker.is_empty());
            query.push(("versions", ""));
            page = Element::parse(&self.get("", &query).await?.body)?;
            for listed in page.children.iter().filter(|it| it.child("Key").is_some()) {
                let entry = Entry {
                    id: listed.text_of("VersionId").to_owned(),
                    modified: listed.text_of("LastModified").chars().take(19).collect(),
                    object: (listed.name == "Version").then(Object::default),
                };
                let entries = contents.entry(listed.text_of("Key").to_owned());
                entries.or_default().insert(0, entry);
            }
        }
        Ok(contents)
    }

    async fn object(&mut self, key: &str, id: &str) -> Result<Object, String> {
        let read = self.get(key, &[("versionId", id)]).await?;
        let mut tags = Vec::new();
        if read.header("x-amz-tagging-count").is_some() {
            let answer = self.get(key, &[("tagging", ""), ("versionId", id)]).await?;
            let document = Element::parse(&answer.body)?;
            for tag in document.all("TagSet").flat_map(|it| it.all("Tag")) {
                tags.push(format!("{}={}", tag.text_of("Key"), tag.text_of("Value")));
            }
        }
        let mut metadata: Vec<_> = (read.head.headers.iter())
            .filter(|(name, _)| name.as_str().starts_with("x-amz-meta-") || *name == "content-type")
            .map(|(name, value)| format!("{name}: {value:?}"))
            .collect();
        tags.sort();
        metadata.sort();
        let until = read.header("x-amz-object-lock-retain-until-date");
        Ok(Object {
            digest: md5_base64(&read.body),
            metadata,
            tags,
            has_hold: read.header("x-amz-object-lock-legal-hold") == Some("ON"),
            retained_until: until.unwrap_or_default().chars().take(19).collect(),
        })
    }

    pub(super) async fn get(
        &mut self,
        key: &str,
        query: &[(&str, &str)],
    ) -> Result<Answer, String> {
        self.send(Method::GET, key, query, &[], "").await
    }

    /// A GET that may be refused.
    pub(super) async fn read(
        &mut self,
        key: &str,
        query: &[(&str, &str)],
    ) -> Result<Answer, String> {
        self.ask(Method::GET, key, query, &[], "").await
    }

    /// The same without a second try.
    pub(super) async fn read_once(
        &mut self,
        key: &str,
        query: &[(&str, &str)],
    ) -> Result<Answer, String> {
        let request = Request {
            method: Method::GET,
            path: &format!("/{}/{key}", self.name),
            query,
            headers: &[],
            body: Bytes::new(),
        };
        let answer = self.client.ask(0, request).await.answer;
        answer.map_err(|why| format!("{why:?}"))
    }

    /// As [`Self::send`], but a refusal is an answer too.
    pub(super) async fn ask(
        &mut self,
        method: Method,
        key: &str,
        query: &[(&str, &str)],
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Result<Answer, String> {
        let (path, body) = (format!("/{}/{key}", self.name), body.into());
        let md5 = md5_base64(&body);
        let request = Request {
            method,
            path: path.trim_end_matches('/'),
            query,
            headers: &[headers, &[("content-md5", md5.as_str())]].concat(),
            body,
        };
        repeat(
            async || match self.client.ask(0, request.clone()).await.answer {
                Ok(answer) if !answer.status().is_server_error() => Ok(answer),
                failed => Err(format!("{} {path} {query:?}: {failed:?}", request.method)),
            },
        )
        .await
    }

    /// An empty key stands for the bucket.
    pub(super) async fn send(
        &mut self,
        method: Method,
        key: &str,
        query: &[(&str, &str)],
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Result<Answer, String> {
        let (path, body) = (format!("/{}/{key}", self.name), body.into());
        let md5 = md5_base64(&body);
        let request = Request {
            method,
            path: path.trim_end_matches('/'),
            query,
            headers: &[headers, &[("content-md5", md5.as_str())]].concat(),
            body,
        };
        self.client.insist(request).await
    }
}

/// The first key in which two buckets differ, with both of its histories.
pub(super) fn check_equal(wanted: &Contents, found: &Contents) -> Result<(), String> {
    let mut keys = wanted.keys().chain(found.keys());
    match keys.find(|key| wanted.get(*key) != found.get(*key)) {
        Some(key) => Err(format!(
            "{key} should be {:?}, but is {:?}",
            wanted.get(key),
            found.get(key)
        )),
        None => Ok(()),
    }
}
