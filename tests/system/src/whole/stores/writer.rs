//! The clients of an import's source, and those of the imported bucket once it is open.

use super::contents::BucketClient;
use crate::clients::body;
use crate::clients::document::Element;
use crate::random::Random;
use crate::whole::feature::Feature;
use crate::whole::objects::TIER;
use crate::whole::settings::Settings;
use http::Method;

/// Lifecycle rules move those under `cold/`, and expire those under `brief/`.
const KEYS: [&str; 5] = ["keep/1", "keep/2", "keep/é +%", "cold/1", "brief/1"];

/// Changes the keys of one bucket at random.
pub(super) struct Writer<'a> {
    pub(super) bucket: BucketClient,
    pub(super) settings: &'a Settings,
    pub(super) random: Random,
}

impl Writer<'_> {
    /// Stores an object under each key.
    pub(super) async fn fill(&mut self) -> Result<(), String> {
        for key in KEYS {
            self.put(key).await?;
        }
        Ok(())
    }

    /// Makes a few changes of all kinds.
    pub(super) async fn change(&mut self) -> Result<(), String> {
        for _ in 0..self.random.between(1, 6) {
            // The first key stays, so that the bucket is never empty.
            let key = self.random.pick(&KEYS[1..]);
            match self.random.below(6) {
                0 => drop(self.bucket.send(Method::DELETE, key, &[], &[], "").await?),
                1 | 2 => self.change_version(key).await?,
                3 if self.settings.has(Feature::Multipart) => self.upload(key).await?,
                _ => self.put(key).await?,
            }
        }
        Ok(())
    }

    pub(super) async fn put(&mut self, key: &str) -> Result<(), String> {
        let name = format!("{:x}", self.random.bits());
        let mut headers = vec![("x-amz-meta-name", name.as_str())];
        for (feature, header) in [
            (None, ("x-amz-tagging", "colour=red")),
            (None, ("content-type", "text/plain")),
            (Some(Feature::Tiers), ("x-amz-storage-class", TIER)),
            (Some(Feature::Locks), ("x-amz-object-lock-legal-hold", "ON")),
            (
                Some(Feature::Encryption),
                ("x-amz-server-side-encryption", "AES256"),
            ),
        ] {
            if self.random.chance(300) && feature.is_none_or(|it| self.settings.has(it)) {
                headers.push(header);
            }
        }
        let body = (name.as_str(), self.random.pick(&[100, 100, 1_500, 5_000]));
        self.bucket.put(key, body, &headers).await.map(drop)
    }

    /// Deletes one of a key's versions for good, or gives it other tags.
    async fn change_version(&mut self, key: &str) -> Result<(), String> {
        let (bucket, random) = (&mut self.bucket, &mut self.random);
        let Some(mut entries) = bucket.listing().await?.remove(key) else {
            return Ok(());
        };
        let entry = entries.swap_remove(random.index(entries.len()));
        let version = ("versionId", entry.id.as_str());
        if entry.object.is_some() && random.chance(500) {
            let tags = format!(
                "<Tagging><TagSet><Tag><Key>n</Key><Value>{}</Value></Tag></TagSet></Tagging>",
                random.below(100)
            );
            let query = [("tagging", ""), version];
            let tagged = bucket.send(Method::PUT, key, &query, &[], tags).await;
            return tagged.map(drop);
        }
        if entry.object.is_some() && self.settings.has(Feature::Locks) {
            bucket.release_hold(key, Some(&entry.id)).await?;
        }
        bucket.delete_version(key, &entry.id).await
    }

    async fn upload(&mut self, key: &str) -> Result<(), String> {
        let (bucket, name) = (&mut self.bucket, format!("{:x}", self.random.bits()));
        let begun = bucket.send(Method::POST, key, &[("uploads", "")], &[], "");
        let begun = Element::parse(&begun.await?.body)?;
        let upload = ("uploadId", begun.text_of("UploadId"));
        let body = body::of(&body::id(&name, 1_500)).unwrap_or_default();
        let query = [("partNumber", "1"), upload];
        let part = bucket.send(Method::PUT, key, &query, &[], body).await?;
        let list = format!(
            "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part></CompleteMultipartUpload>",
            part.etag()
        );
        let completed = bucket.send(Method::POST, key, &[upload], &[], list).await;
        completed.map(drop)
    }
}
