//! Fetches pages with the richest kind of listing that the store has.

use super::page::{Marker, Page};
use crate::request::S3Request;
use crate::retry::Failure;
use crate::{RemoteError, RemoteStore};

/// Empty pages in a row, each with a new marker. A store returns them while it skips deleted keys.
const EMPTY_PAGES_MAX: usize = 10_000;

pub(super) struct Pager {
    pub(super) store: RemoteStore,
    pub(super) bucket: String,
    kind: Kind,
    has_listed_versions: bool,
    has_google_markers: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    VersionsWithDetails,
    Versions,
    Objects,
}

impl Pager {
    pub(super) fn new(store: RemoteStore, bucket: &str) -> Self {
        Self {
            store,
            bucket: bucket.to_owned(),
            kind: Kind::VersionsWithDetails,
            has_listed_versions: false,
            has_google_markers: false,
        }
    }

    /// The next page that has entries or ends the listing.
    pub(super) async fn fetch(
        &mut self,
        prefix: &str,
        mut marker: Marker,
    ) -> Result<Page, RemoteError> {
        let mut backoff = self.store.backoff();
        for _ in 0..EMPTY_PAGES_MAX {
            let page = self.fetch_any(prefix, &marker).await?;
            self.has_google_markers |= page.has_google_markers;
            match &page.next {
                Some(next) if *next == marker || *next == Marker::default() => {
                    backoff.wait(Failure::Transient(stuck())).await?;
                }
                Some(next) if page.histories.is_empty() => {
                    marker.clone_from(next);
                    backoff = self.store.backoff();
                }
                _ => return Ok(page),
            }
        }
        Err(stuck())
    }

    async fn fetch_any(&mut self, prefix: &str, marker: &Marker) -> Result<Page, RemoteError> {
        loop {
            let request = self.request(prefix, marker);
            let page = self.store.fetch(&request, |body| Page::parse(&body)).await;
            let lacks_versions = page
                .as_ref()
                .map_or_else(RemoteError::is_not_implemented, |page| !page.has_versions);
            // MinIO writes the names of metadata as elements, even if that breaks the XML.
            let may_be_details = matches!(
                page,
                Err(RemoteError::Protocol(_) | RemoteError::Refused { status: 400, .. })
            );
            self.kind = match self.kind {
                Kind::VersionsWithDetails if lacks_versions || may_be_details => Kind::Versions,
                Kind::Versions if lacks_versions && !self.has_listed_versions => Kind::Objects,
                _ => return page.inspect(|page| self.has_listed_versions |= page.has_versions),
            };
        }
    }

    fn request(&self, prefix: &str, marker: &Marker) -> S3Request {
        let request = S3Request::bucket(&self.bucket);
        let request = match self.kind {
            Kind::VersionsWithDetails => request.query("versions", "").query("metadata", "true"),
            Kind::Versions => request.query("versions", ""),
            Kind::Objects => request.query("list-type", "2"),
        };
        let request = request
            .query("encoding-type", "url")
            .query_if_set("prefix", prefix);
        if self.has_google_markers {
            request
                .query_if_set("marker", &marker.key)
                .query_if_set("generation-marker", &marker.token)
        } else if self.kind != Kind::Objects {
            request
                .query_if_set("key-marker", &marker.key)
                .query_if_set("version-id-marker", &marker.token)
        } else if marker.token.is_empty() {
            request.query_if_set("start-after", &marker.key)
        } else {
            request.query("continuation-token", &marker.token)
        }
    }
}

pub(super) fn stuck() -> RemoteError {
    RemoteError::protocol("the listing does not advance")
}
