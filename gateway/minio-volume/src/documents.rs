//! MinIO's own records. They are ordinary objects in a hidden bucket.

use crate::Volume;
use crate::error::{at, damaged, ensure, unsupported};
use crate::kms::{self, Cipher, base64};
use crate::stream::{read_vec, unpack};
use bytes::{Buf as _, Bytes};
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use std::io::Result;

/// The bucket of identities and settings.
pub const SYSTEM_BUCKET: &str = ".minio.sys";
/// 16 KiB and a tag.
const FRAGMENT_BYTES: usize = (16 << 10) + 16;

/// The contents of a bucket's `.metadata.bin`.
#[derive(Clone, Debug, Default)]
pub struct BucketSettings {
    /// 0 if MinIO has not recorded it.
    pub created_ns: i64,
    /// Every field that is set, under MinIO's name for it, except for times and the bucket's name.
    pub documents: BTreeMap<String, Vec<u8>>,
}

impl Volume {
    /// Reads and decrypts an object of [`SYSTEM_BUCKET`], such as `config/config.json`.
    pub fn document(&self, key: &str) -> Result<Option<Vec<u8>>> {
        let versions = self.history(SYSTEM_BUCKET, key).versions?;
        let current = versions.first().filter(|it| !it.is_marker).map(|version| {
            let stored = read_vec(&mut self.read(version, ..)?, version.size)?;
            self.decrypt_document(&version.folder, stored)
        });
        current.transpose().map_err(|error| at(key, error))
    }

    /// `None`: MinIO has no record of the bucket, as when somebody has created its folder by hand.
    pub fn bucket_settings(&self, bucket: &str) -> Result<Option<BucketSettings>> {
        let key = format!("buckets/{bucket}/.metadata.bin");
        let settings = self.document(&key)?.map(|it| parse_settings(&it));
        settings.transpose().map_err(|error| at(key, error))
    }

    pub(crate) fn pools(&self) -> Result<usize> {
        let Some(record) = self.document("pool.bin")? else {
            return Ok(1);
        };
        let fields = fields(&record).map_err(|error| at("pool.bin", error))?;
        let mut pools = fields.get("pls").copied().unwrap_or_default();
        Ok(unpack::<Vec<IgnoredAny>>(&mut pools)?.len())
    }

    /// A document that MinIO wrote without a KMS passes unchanged.
    ///
    /// ```text
    /// document := 1, length of the JSON 4, JSON, fragment…
    /// ```
    ///
    /// A fragment's nonce ends in its number. Its associated data marks the last one, and has the tag of an empty fragment 0.
    pub(crate) fn decrypt_document(&self, path: &str, stored: Vec<u8>) -> Result<Vec<u8>> {
        let mut rest = match stored[..] {
            [1, _, _, _, _, b'{', ..] => &stored[1..],
            _ => return Ok(stored),
        };
        let length = rest.get_u32_le().into();
        let header: serde_json::Value = serde_json::from_slice(&read_vec(&mut rest, length)?)?;
        ensure(!rest.is_empty(), "it is cut short")?;
        let field = |name: &str| header[name].as_str().unwrap_or_default();
        let wrapped = base64(field("kmskey"))?;
        let key = kms::unwrap(self.kms.as_ref(), &wrapped, path, BTreeMap::new())?;
        let cipher = match field("algorithm") {
            "AES-256-GCM" => Cipher::new(&ring::aead::AES_256_GCM, &key)?,
            "ChaCha20-Poly1305" => Cipher::new(&ring::aead::CHACHA20_POLY1305, &key)?,
            other => return unsupported(format!("the cipher {other}")),
        };

        let nonce = base64(field("nonce"))?;
        let nonce = |number: u32| [&nonce[..], &number.to_le_bytes()].concat();
        let mut associated = [vec![0], cipher.empty_tag(&nonce(0))?].concat();
        let mut plain = Vec::new();
        for (number, fragment) in (1_u32..).zip(rest.chunks(FRAGMENT_BYTES)) {
            let is_last = number as usize * FRAGMENT_BYTES >= rest.len();
            associated[0] = if is_last { 0x80 } else { 0 };
            plain.extend(cipher.open(&nonce(number), &associated, fragment.to_vec())?);
        }
        Ok(plain)
    }
}

pub(crate) fn parse_settings(record: &[u8]) -> Result<BucketSettings> {
    let mut settings = BucketSettings::default();
    for (name, value) in fields(record)? {
        match (name.as_str(), value) {
            // A time is extension 5, with 12 bytes: seconds and nanoseconds.
            ("Created", [0xc7, 12, 5, time @ ..]) => {
                let mut time = time;
                let whole_ns = time.get_i64().saturating_mul(1_000_000_000);
                settings.created_ns = whole_ns.saturating_add(time.get_u32().into()).max(0);
            }
            // Another time, nil, false, or no bytes.
            ("Name", _) | (_, [0xc7, 12, 5, ..] | [0xc0 | 0xc2] | [0xc4, 0]) => {}
            // A field of another type stays encoded, so that the caller can report its name.
            _ => {
                let bytes = unpack::<Bytes>(&mut &*value).map_or(value.to_vec(), Vec::from);
                settings.documents.insert(name, bytes);
            }
        }
    }
    Ok(settings)
}

/// Splits a record into its encoded fields. It has a format and a version, of 16 bits each, and then a MessagePack map.
fn fields(record: &[u8]) -> Result<BTreeMap<String, &[u8]>> {
    let Some(mut rest) = record.strip_prefix(&[1, 0, 1, 0]) else {
        return unsupported("this record's format");
    };
    let mut fields = BTreeMap::new();
    for _ in 0..rmp::decode::read_map_len(&mut rest).map_err(damaged)? {
        let name = unpack(&mut rest)?;
        let value = rest;
        unpack::<IgnoredAny>(&mut rest)?;
        fields.insert(name, &value[..value.len() - rest.len()]);
    }
    Ok(fields)
}
