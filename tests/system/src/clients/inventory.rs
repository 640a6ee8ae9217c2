//! Reads and deletes whatever the listings of some buckets show, whoever wrote it. Nobody else may write meanwhile.

use super::body;
use super::client::{Answer, Client, Request};
use super::cluster::Cluster;
use super::document::Element;
use crate::whole::stores::volume::minio_has_served;
use bytes::Bytes;
use http::Method;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A kind of listing: its query parameter, and the parameter and element of its second marker.
type Listing = [&'static str; 3];
const VERSIONS: Listing = ["versions", "version-id-marker", "NextVersionIdMarker"];
const UPLOADS: Listing = ["uploads", "upload-id-marker", "NextUploadIdMarker"];

/// The bodies of versions, by path and id.
pub type Bodies = BTreeMap<(String, String), Bytes>;

/// A client that goes through whole buckets.
pub struct Inventory {
    client: Client,
    buckets: Vec<String>,
}

impl Inventory {
    /// Sends nothing yet.
    #[must_use]
    pub fn new(cluster: &Cluster, buckets: Vec<String>) -> Self {
        let client = Client::new(cluster, Duration::from_secs(30)).expecting(&["AccessDenied"]);
        Self { client, buckets }
    }

    /// Keeps lifecycle rules from deleting anything more.
    ///
    /// # Errors
    /// A request failed.
    pub async fn remove_lifecycle_rules(&mut self) -> Result<(), String> {
        for bucket in self.buckets.clone() {
            let path = format!("/{bucket}");
            let request = Request {
                query: &[("lifecycle", "")],
                ..Request::new(Method::DELETE, &path)
            };
            self.client.demand(0, request).await?;
        }
        Ok(())
    }

    /// Reads every listed version.
    ///
    /// # Errors
    /// The first one that cannot be read, or differs from its entry.
    pub async fn read_all(&mut self) -> Result<Bodies, String> {
        let mut bodies = Bodies::new();
        for (path, entry) in self.list(VERSIONS, "Version").await? {
            let (id, etag) = (entry.text_of("VersionId"), entry.text_of("ETag"));
            let read = self.get(&path, &[("versionId", id)]).await?;
            // The ETag of an upload in parts depends on where they were cut, and that of an encrypted version can be opaque.
            let may_be_opaque =
                etag.contains('-') || read.header("x-amz-server-side-encryption").is_some();
            let is_intact = body::etag(&read.body) == etag
                || may_be_opaque
                    && read.etag() == etag
                    && (body::torn(&body::id_of(&read.body), &read.body).is_none()
                        || minio_has_served(etag, &read.body));
            if !is_intact || read.body.len().to_string() != entry.text_of("Size") {
                return Err(format!("version {id} of {path} differs from its entry"));
            }
            bodies.insert((path, id.to_owned()), read.body);
        }
        Ok(bodies)
    }

    /// The path and the id of each entry of one kind: `Version` or `DeleteMarker`.
    ///
    /// # Errors
    /// A request failed.
    pub async fn names(&mut self, kind: &str) -> Result<BTreeSet<(String, String)>, String> {
        let entries = self.list(VERSIONS, kind).await?.into_iter();
        Ok(entries
            .map(|(path, entry)| (path, entry.text_of("VersionId").to_owned()))
            .collect())
    }

    /// Aborts all uploads.
    ///
    /// # Errors
    /// A request failed.
    pub async fn abort_uploads(&mut self) -> Result<(), String> {
        for (path, upload) in self.list(UPLOADS, "Upload").await? {
            let query = [("uploadId", upload.text_of("UploadId"))];
            self.delete(&path, &query).await?;
        }
        Ok(())
    }

    /// Aborts all uploads and deletes all objects. Versioned keys keep a delete marker. Retentions must have ended.
    ///
    /// # Errors
    /// A request failed.
    pub async fn delete_objects(&mut self) -> Result<(), String> {
        self.abort_uploads().await?;
        for (path, entry) in self.list(VERSIONS, "Version").await? {
            if entry.text_of("IsLatest") == "true" {
                self.delete(&path, &[]).await?;
            }
        }
        for (path, entry) in self.list(VERSIONS, "Version").await? {
            let version = ("versionId", entry.text_of("VersionId"));
            let deleted = self.delete(&path, &[version]).await;
            if !deleted
                .as_ref()
                .is_err_and(|it| it.contains("AccessDenied"))
            {
                deleted?;
                continue;
            }
            let release = Request {
                query: &[("legal-hold", ""), version],
                body: "<LegalHold><Status>OFF</Status></LegalHold>".into(),
                ..Request::new(Method::PUT, &path)
            };
            self.client.demand(0, release).await?;
            self.delete(&path, &[version]).await?;
        }
        Ok(())
    }

    /// Deletes all delete markers.
    ///
    /// # Errors
    /// A request failed.
    pub async fn delete_markers(&mut self) -> Result<(), String> {
        for (path, entry) in self.list(VERSIONS, "DeleteMarker").await? {
            let query = [("versionId", entry.text_of("VersionId"))];
            self.delete(&path, &query).await?;
        }
        Ok(())
    }

    /// The entries of one name in all buckets, each with the path of its key.
    async fn list(
        &mut self,
        [listing, id_marker, next_id]: Listing,
        name: &str,
    ) -> Result<Vec<(String, Element)>, String> {
        let mut entries = Vec::new();
        for bucket in self.buckets.clone() {
            let (path, mut page) = (format!("/{bucket}"), Element::default());
            while page.text_of("IsTruncated") != "false" {
                let mut query = vec![
                    ("key-marker", page.text_of("NextKeyMarker")),
                    (id_marker, page.text_of(next_id)),
                ];
                query.retain(|(_, marker)| !marker.is_empty());
                query.push((listing, ""));
                page = Element::parse(&self.get(&path, &query).await?.body)?;
                let named = page.all(name).cloned();
                entries.extend(named.map(|it| (format!("{path}/{}", it.text_of("Key")), it)));
            }
        }
        Ok(entries)
    }

    async fn get(&mut self, path: &str, query: &[(&str, &str)]) -> Result<Answer, String> {
        let request = Request::new(Method::GET, path);
        self.client.demand(0, Request { query, ..request }).await
    }

    async fn delete(&mut self, path: &str, query: &[(&str, &str)]) -> Result<Answer, String> {
        let request = Request::new(Method::DELETE, path);
        self.client.demand(0, Request { query, ..request }).await
    }
}
