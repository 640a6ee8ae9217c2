//! What a listing says of an object or an open upload, and how that is encoded.
//!
//! Without a storage class, each has one `Option`: whether there is an object, and whether an upload has a checksum. Values with a
//! storage class use additional discriminants of that `Option`.

use ringfort_types::id::UploadId;
use ringfort_types::labels;
use ringfort_types::manifest::{ChecksumKind, ObjectHead, OpenUpload};
use serde::{Deserialize, Serialize};

/// What a listing says of an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectSummary {
    /// Last-Modified, milliseconds since 1970.
    pub modified_ms: u64,
    /// Bytes.
    pub size: u64,
    /// Without quotes.
    pub etag: String,
    /// Its checksums: which, and whether composite.
    pub checksums: Vec<(ChecksumKind, bool)>,
    /// The name of its storage class; `None`: `STANDARD`.
    #[serde(skip)]
    pub storage_class: Option<String>,
}

/// What a listing says of an open upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "SentUpload", into = "SentUpload")]
pub struct UploadSummary {
    /// Its id.
    pub id: UploadId,
    /// When it was created, milliseconds since 1970.
    pub initiated_ms: u64,
    /// Who created it.
    pub initiator: String,
    /// The checksum chosen, and whether composite.
    pub checksum: Option<(ChecksumKind, bool)>,
    /// The name of the storage class of the completed object; `None`: `STANDARD`.
    pub storage_class: Option<String>,
}

impl ObjectSummary {
    pub(super) fn bytes_at_most(&self) -> usize {
        self.etag.len() + 8 * self.checksums.len() + class_bytes(self.storage_class.as_ref())
    }
}

impl UploadSummary {
    pub(super) fn bytes_at_most(&self) -> usize {
        48 + self.initiator.len() + class_bytes(self.storage_class.as_ref())
    }
}

fn class_bytes(class: Option<&String>) -> usize {
    class.map_or(0, |name| 8 + name.len())
}

impl From<&ObjectHead> for ObjectSummary {
    fn from(head: &ObjectHead) -> Self {
        Self {
            modified_ms: head.modified_ms,
            size: head.size,
            etag: head.etag.clone(),
            checksums: head
                .checksums
                .iter()
                .map(|checksum| (checksum.algorithm, checksum.is_composite))
                .collect(),
            storage_class: labels::storage_class(&head.extensions).map(str::to_owned),
        }
    }
}

impl From<&OpenUpload> for UploadSummary {
    fn from(upload: &OpenUpload) -> Self {
        Self {
            id: upload.id,
            initiated_ms: upload.initiated_ms,
            initiator: upload.initiator.clone(),
            checksum: upload.checksum,
            storage_class: labels::storage_class(&upload.extensions).map(str::to_owned),
        }
    }
}

/// The encoding of an optional object.
pub(super) mod object {
    use super::ObjectSummary;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize)]
    enum Sent<'a> {
        Nothing,
        Object(&'a ObjectSummary),
        Classed(&'a ObjectSummary, &'a str),
    }

    #[derive(Deserialize)]
    enum Received {
        Nothing,
        Object(ObjectSummary),
        Classed(ObjectSummary, String),
    }

    pub(in super::super) fn serialize<S: Serializer>(
        object: &Option<ObjectSummary>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let sent = match object {
            None => Sent::Nothing,
            Some(object) => match &object.storage_class {
                None => Sent::Object(object),
                Some(class) => Sent::Classed(object, class),
            },
        };
        sent.serialize(serializer)
    }

    pub(in super::super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<ObjectSummary>, D::Error> {
        Ok(match Received::deserialize(deserializer)? {
            Received::Nothing => None,
            Received::Object(object) => Some(object),
            Received::Classed(object, class) => Some(ObjectSummary {
                storage_class: Some(class),
                ..object
            }),
        })
    }
}

#[derive(Serialize, Deserialize)]
struct SentUpload {
    id: UploadId,
    initiated_ms: u64,
    initiator: String,
    chosen: Chosen,
}

/// What was chosen for the completed object.
#[derive(Serialize, Deserialize)]
enum Chosen {
    Nothing,
    Checksum((ChecksumKind, bool)),
    Class(String),
    Both((ChecksumKind, bool), String),
}

impl From<UploadSummary> for SentUpload {
    fn from(upload: UploadSummary) -> Self {
        Self {
            id: upload.id,
            initiated_ms: upload.initiated_ms,
            initiator: upload.initiator,
            chosen: match (upload.checksum, upload.storage_class) {
                (None, None) => Chosen::Nothing,
                (Some(checksum), None) => Chosen::Checksum(checksum),
                (None, Some(class)) => Chosen::Class(class),
                (Some(checksum), Some(class)) => Chosen::Both(checksum, class),
            },
        }
    }
}

impl From<SentUpload> for UploadSummary {
    fn from(sent: SentUpload) -> Self {
        let (checksum, storage_class) = match sent.chosen {
            Chosen::Nothing => (None, None),
            Chosen::Checksum(checksum) => (Some(checksum), None),
            Chosen::Class(class) => (None, Some(class)),
            Chosen::Both(checksum, class) => (Some(checksum), Some(class)),
        };
        Self {
            id: sent.id,
            initiated_ms: sent.initiated_ms,
            initiator: sent.initiator,
            checksum,
            storage_class,
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::super::{ListEntry, decode, encode};
    use super::*;
    use ringfort_ring::ballot::Ballot;
    use ringfort_types::id::ObjectKey;

    fn entry(
        class: Option<&str>,
        checksum: Option<(ChecksumKind, bool)>,
        has_object: bool,
    ) -> ListEntry {
        let storage_class = class.map(str::to_owned);
        ListEntry::Row {
            key: ObjectKey::parse("k").unwrap(),
            accepted: Ballot::ZERO,
            object: has_object.then(|| ObjectSummary {
                modified_ms: 5,
                size: 6,
                etag: "e".to_owned(),
                checksums: Vec::new(),
                storage_class: storage_class.clone(),
            }),
            uploads: vec![UploadSummary {
                id: UploadId([9; 16]),
                initiated_ms: 7,
                initiator: "i".to_owned(),
                checksum,
                storage_class,
            }],
        }
    }

    #[test]
    fn a_storage_class_travels_with_its_object_and_upload() {
        let crc = Some((ChecksumKind::Crc32c, true));
        for class in [None, Some("GLACIER")] {
            for checksum in [None, crc] {
                for has_object in [false, true] {
                    let entry = entry(class, checksum, has_object);
                    assert_eq!(decode::<ListEntry>(&encode(&entry)).unwrap(), entry);
                }
            }
        }
    }

    /// Entries without a storage class must keep their encoding.
    #[test]
    fn without_a_storage_class_the_bytes_are_those_of_the_first_release() {
        let ballot = [0; 17];
        let upload = [[9; 16].as_slice(), &[7, 1, b'i']].concat();
        let object = [1, 5, 6, 1, b'e', 0];
        let bytes = |entry: &ListEntry| {
            let bytes = encode(entry);
            let key_and_ballot = bytes.len().min(3 + ballot.len());
            (bytes[..3].to_vec(), bytes[key_and_ballot..].to_vec())
        };
        let (head, rest) = bytes(&entry(None, Some((ChecksumKind::Crc32c, true)), true));
        assert_eq!(head, [0, 1, b'k']);
        assert_eq!(rest, [&object[..], &[1], &upload, &[1, 1, 1]].concat());
        let (_, rest) = bytes(&entry(None, None, false));
        assert_eq!(rest, [&[0, 1], &upload[..], &[0]].concat());
    }
}
