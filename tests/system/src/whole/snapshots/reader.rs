//! Reads a bucket or a snapshot's alias as an S3 client does. An error says nothing about its contents.

use super::PATIENCE;
use crate::clients::client::{Client, Request};
use crate::clients::document::Element;
use crate::whole::objects::{TIER, WRITE};
use crate::whole::part::Run;
use bytes::Bytes;
use http::{Method, StatusCode};
use std::collections::{BTreeMap, BTreeSet};

/// The id and the ETag of each key's current object.
pub(super) type Contents = BTreeMap<String, (String, String)>;

/// What a GET shows.
pub(super) struct Object {
    pub(super) id: String,
    pub(super) body: Bytes,
    /// Its number in the model, from its metadata.
    pub(super) write: Option<usize>,
    pub(super) is_archived: bool,
}

/// By key.
pub(super) type Objects = BTreeMap<String, Object>;

pub(super) struct Reader {
    client: Client,
    pub(super) gateway: usize,
}

impl Reader {
    pub(super) fn new(run: Run<'_>) -> Self {
        Self {
            // A schedule can delete a snapshot at any time.
            client: Client::new(run.clients, PATIENCE).expecting(&["NoSuchBucket"]),
            gateway: 0,
        }
    }

    /// By ListObjectVersions.
    pub(super) async fn contents(&mut self, bucket: &str) -> Result<Contents, String> {
        let markers = [
            ("key-marker", "NextKeyMarker"),
            ("version-id-marker", "NextVersionIdMarker"),
        ];
        let pages = self.pages(bucket, &[("versions", "")], &markers).await?;
        let rows = pages.iter().flat_map(|page| page.all("Version"));
        let current = rows.filter(|row| row.text_of("IsLatest") == "true");
        let text = |row: &Element, name| row.text_of(name).to_owned();
        Ok(current
            .map(|row| {
                (
                    text(row, "Key"),
                    (text(row, "VersionId"), text(row, "ETag")),
                )
            })
            .collect())
    }

    /// The keys and folders directly under a prefix, by ListObjectsV2 in small pages.
    pub(super) async fn children(
        &mut self,
        bucket: &str,
        prefix: &str,
    ) -> Result<Vec<String>, String> {
        let query = [
            ("list-type", "2"),
            ("delimiter", "/"),
            ("max-keys", "2"),
            ("prefix", prefix),
        ];
        let markers = [("continuation-token", "NextContinuationToken")];
        let pages = self.pages(bucket, &query, &markers).await?;
        let rows = pages.iter().flat_map(|page| &page.children);
        let names = rows.filter_map(|row| row.child("Key").or(row.child("Prefix")));
        let mut names: Vec<_> = names.map(|it| it.text.clone()).collect();
        names.sort();
        Ok(names)
    }

    /// Reads the current objects under a prefix.
    pub(super) async fn objects(&mut self, bucket: &str, prefix: &str) -> Result<Objects, String> {
        let mut objects = Objects::new();
        for key in self
            .contents(bucket)
            .await?
            .into_keys()
            .filter(|it| it.starts_with(prefix))
        {
            let read = self.get(bucket, &key).await?;
            objects.extend(read.map(|it| (key, it)));
        }
        Ok(objects)
    }

    /// `None` if the key has no object.
    pub(super) async fn get(&mut self, bucket: &str, key: &str) -> Result<Option<Object>, String> {
        let path = format!("/{bucket}/{key}");
        let exchange = self
            .client
            .ask(self.gateway, Request::new(Method::GET, &path));
        let answer = exchange.await.answer.map_err(|why| why.to_string())?;
        let id = answer.header("x-amz-version-id").unwrap_or_default();
        match answer.status() {
            StatusCode::OK => Ok(Some(Object {
                id: id.to_owned(),
                body: answer.body.clone(),
                write: answer.header(WRITE).and_then(|it| it.parse().ok()),
                is_archived: answer.header("x-amz-storage-class") == Some(TIER),
            })),
            StatusCode::NOT_FOUND if answer.code() == "NoSuchKey" => Ok(None),
            status => Err(format!("GET {path}: {status} {}", answer.code())),
        }
    }

    /// `markers` pairs each parameter that continues the listing with the element that gives it.
    async fn pages(
        &mut self,
        bucket: &str,
        query: &[(&str, &str)],
        markers: &[(&str, &str)],
    ) -> Result<Vec<Element>, String> {
        let (path, mut pages) = (format!("/{bucket}"), Vec::<Element>::new());
        while pages
            .last()
            .is_none_or(|it| it.text_of("IsTruncated") == "true")
        {
            let next = markers.iter().filter_map(|(parameter, element)| {
                let text = pages.last()?.text_of(element);
                (!text.is_empty()).then_some((*parameter, text))
            });
            let query: Vec<_> = query.iter().copied().chain(next).collect();
            let request = Request {
                query: &query,
                ..Request::new(Method::GET, &path)
            };
            let answer = self.client.demand(self.gateway, request).await?;
            pages.push(Element::parse(&answer.body)?);
        }
        Ok(pages)
    }
}

/// What [`Reader::children`] must return for these contents.
pub(super) fn children_of(contents: &Contents, prefix: &str) -> Vec<String> {
    let children = contents.keys().filter_map(|key| {
        let rest = key.strip_prefix(prefix)?;
        let end = rest.find('/').map_or(rest.len(), |at| at + 1);
        Some(format!("{prefix}{}", &rest[..end]))
    });
    let children: BTreeSet<_> = children.collect();
    children.into_iter().collect()
}

/// The keys whose objects differ in their bytes or metadata, or that only one side has.
pub(super) fn differences<'a>(one: &'a Objects, other: &'a Objects) -> BTreeSet<&'a String> {
    let differs = |key: &&String| {
        let [one, other] = [one, other].map(|it| it.get(*key).map(|it| (&it.body, it.write)));
        one != other
    };
    one.keys().chain(other.keys()).filter(differs).collect()
}
