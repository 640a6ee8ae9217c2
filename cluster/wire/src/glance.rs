//! What a listing shows of a key, read without building the rest of its state.

use crate::message::ObjectSummary;
use ringfort_ring::register::operations::RecentOperations;
use ringfort_ring::register::versions::Versions;
use ringfort_types::event::Event;
use ringfort_types::form::{ExtensionTag, check_version, level_of};
use ringfort_types::lost::is_lost;
use ringfort_types::manifest::{BodyPlace, ChecksumKind, DecodeError, EndedUpload, OpenUpload};
use serde::Deserialize;

/// Bytes of a random id.
const ID: usize = 16;

/// Whether an encoded [`ringfort_types::manifest::KeyState`] has an open upload or remembers an ended one. `false` if it is malformed.
///
/// Ended uploads count because the end may have reached only one replica. If that replica omitted the row, it would seem to agree
/// with one that has missed the upload altogether, and a listing would hide an upload that is still open. A lost row
/// counts for the same reason.
pub fn mentions_uploads(state: &[u8]) -> bool {
    is_lost(state) || count_of_uploads(state).is_ok_and(|count| count > 0)
}

/// The number of open uploads or, if there are none, of ended ones.
fn count_of_uploads(state: &[u8]) -> Result<u64, DecodeError> {
    let (version, body) = state.split_first().ok_or(DecodeError::Empty)?;
    check_version(*version)?;
    let mut fields = Fields(body);
    if fields.read::<bool>()? {
        fields.skip_head()?;
    }
    match fields.read::<u64>()? {
        0 => fields.read(),
        open => Ok(open),
    }
}

/// Whether an encoded key's state names a removed, amended or rewritten version, whose row may be out of date.
/// `false` if it is malformed.
pub fn overrides_rows(state: &[u8]) -> bool {
    level_of(state).is_some_and(|level| level >= ExtensionTag::VERSIONS.level())
        && find_overrides(state).unwrap_or(false)
}

/// Whether an encoded key's state names an open rewrite or a retired body. `false` if it is malformed.
pub fn mentions_rewrites(state: &[u8]) -> bool {
    find_extension(state, ExtensionTag::REWRITES).is_some()
}

/// Whether an encoded key's state holds events that may not be published. `false` if it is malformed.
pub fn has_outbox(state: &[u8]) -> bool {
    find_outbox(state).is_some()
}

/// Those events.
pub fn outbox(state: &[u8]) -> Vec<Event> {
    let events = find_outbox(state).and_then(|bytes| Fields(bytes).read().ok());
    events.unwrap_or_default()
}

fn find_outbox(state: &[u8]) -> Option<&[u8]> {
    // Every row that is written passes here, so look for the tag's two bytes before anything is parsed.
    let [high, low] = ExtensionTag::OUTBOX.tag().to_be_bytes();
    let encoded_tag = [low | 0x80, high << 1 | low >> 7];
    if level_of(state)? < ExtensionTag::OUTBOX.level()
        || !state.windows(2).any(|it| it == encoded_tag)
    {
        return None;
    }
    find_extension(state, ExtensionTag::OUTBOX)
}

fn find_extension(state: &[u8], wanted: ExtensionTag) -> Option<&[u8]> {
    let extensions: Vec<(u16, &[u8])> = skip_to_extensions(state).ok()?.read().ok()?;
    let found = extensions.into_iter().find(|(tag, _)| *tag == wanted.tag());
    found.map(|(_, bytes)| bytes)
}

fn skip_to_extensions(state: &[u8]) -> Result<Fields<'_>, DecodeError> {
    let (version, body) = state.split_first().ok_or(DecodeError::Empty)?;
    check_version(*version)?;
    let mut fields = Fields(body);
    if fields.read::<bool>()? {
        fields.skip_head()?;
    }
    fields.read::<(Vec<OpenUpload>, Vec<EndedUpload>, RecentOperations)>()?;
    Ok(fields)
}

fn find_overrides(state: &[u8]) -> Result<bool, DecodeError> {
    let mut is_found = false;
    skip_to_extensions(state)?.each(|it| {
        let (tag, value): (u16, &[u8]) = it.read()?;
        is_found |= tag == ExtensionTag::OVERRIDES.tag()
            || tag == ExtensionTag::REWRITES.tag()
            || (tag == ExtensionTag::VERSIONS.tag()
                && Fields(value).read::<Versions>()?.removed.is_some());
        Ok(())
    })?;
    Ok(is_found)
}

/// The object in an encoded [`ringfort_types::manifest::KeyState`], or `None` if it has none.
///
/// # Errors
/// The same as for decoding the whole state, but only for the fields that are read.
pub fn object_summary(state: &[u8]) -> Result<Option<ObjectSummary>, DecodeError> {
    let (version, body) = state.split_first().ok_or(DecodeError::Empty)?;
    check_version(*version)?;
    let mut fields = Fields(body);
    let has_head: bool = fields.read()?;
    if !has_head {
        return Ok(None);
    }
    summary_of_head(fields).map(Some)
}

/// Walks through [`ringfort_types::manifest::ObjectHead`], field by field.
fn summary_of_head(mut head: Fields<'_>) -> Result<ObjectSummary, DecodeError> {
    head.skip_ballot()?;
    head.skip_owner()?;
    let modified_ms = head.read()?;
    let size = head.read()?;
    let etag: &str = head.read()?;
    // Headers and metadata.
    head.each(Fields::skip_two_texts)?;
    head.each(Fields::skip_two_texts)?;
    let mut checksums = Vec::new();
    head.each(|it| {
        checksums.push(it.checksum()?);
        Ok(())
    })?;
    let _part_count: u16 = head.read()?;
    head.skip_body()?;
    let mut class = None;
    head.each(|it| {
        let (tag, value): (u16, &[u8]) = it.read()?;
        if tag > 0xff && !ExtensionTag::ALL.iter().any(|form| form.tag() == tag) {
            return Err(DecodeError::Form(tag));
        }
        if tag == ExtensionTag::STORAGE_CLASS.tag() && class.is_none() {
            class = Some(value);
        }
        Ok(())
    })?;
    let class = class.and_then(|name| std::str::from_utf8(name).ok());
    Ok(ObjectSummary {
        modified_ms,
        size,
        etag: etag.to_owned(),
        checksums,
        storage_class: class.map(str::to_owned),
    })
}

/// The unread rest of an encoded state. Deserialising would read ids and hashes byte by byte, and validate strings that a listing
/// does not show.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn read<T: Deserialize<'a>>(&mut self) -> Result<T, DecodeError> {
        let (value, rest) = postcard::take_from_bytes(self.0).map_err(DecodeError::Malformed)?;
        self.0 = rest;
        Ok(value)
    }

    /// Calls `read` for each element of a list.
    fn each(
        &mut self,
        mut read: impl FnMut(&mut Self) -> Result<(), DecodeError>,
    ) -> Result<(), DecodeError> {
        let count: u64 = self.read()?;
        (0..count).try_for_each(|_| read(self))
    }

    fn checksum(&mut self) -> Result<(ChecksumKind, bool), DecodeError> {
        let (kind, is_composite, _value): (ChecksumKind, bool, &[u8]) = self.read()?;
        Ok((kind, is_composite))
    }

    fn skip(&mut self, len: usize) -> Result<(), DecodeError> {
        let end = postcard::DecodeError::Pop(postcard::UnexpectedEnd);
        let end = DecodeError::Malformed(postcard::DeserializerError::Decode(end));
        self.0 = self.0.get(len..).ok_or(end)?;
        Ok(())
    }

    fn skip_number(&mut self) -> Result<(), DecodeError> {
        self.read::<u64>().map(drop)
    }

    fn skip_two_texts(&mut self) -> Result<(), DecodeError> {
        self.read::<(&[u8], &[u8])>().map(drop)
    }

    /// A [`ringfort_types::manifest::ObjectHead`]. Allocates nothing, because checkpoints call it for every row.
    fn skip_head(&mut self) -> Result<(), DecodeError> {
        self.skip_ballot()?;
        self.skip_owner()?;
        let (_modified_ms, _size, _etag): (u64, u64, &[u8]) = self.read()?;
        // Headers and metadata.
        self.each(Self::skip_two_texts)?;
        self.each(Self::skip_two_texts)?;
        self.each(|it| it.checksum().map(drop))?;
        let _part_count: u16 = self.read()?;
        self.skip_body()?;
        self.each(|it| it.read::<(u16, &[u8])>().map(drop))
    }

    fn skip_ballot(&mut self) -> Result<(), DecodeError> {
        self.skip_number()?;
        self.skip(ID)
    }

    /// A [`ringfort_types::manifest::BodyOwner`]: an operation with its time, or an upload.
    fn skip_owner(&mut self) -> Result<(), DecodeError> {
        match self.read::<u32>()? {
            0 => {
                self.skip(ID)?;
                self.skip_number()
            }
            1 => self.skip(ID),
            _ => Err(DecodeError::UnknownVariant),
        }
    }

    fn skip_body(&mut self) -> Result<(), DecodeError> {
        self.0 = BodyPlace::skip(self.0).map_err(DecodeError::Malformed)?;
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_ring::ballot::Ballot;
    use ringfort_types::data_key::{DataKey, StoredKey};
    use ringfort_types::id::{ChunkId, OperationId, UploadId};
    use ringfort_types::labels::set_storage_class;
    use ringfort_types::manifest::{
        BodyList, BodyOwner, ChunkRef, KeyState, ObjectHead, PartSummary, StoredChecksum,
    };

    #[test]
    fn a_glance_says_what_the_whole_state_says() {
        let chunk = ChunkRef {
            id: ChunkId([3; 16]),
            len: 300,
            digest: [4; 32],
        };
        let checksum = StoredChecksum {
            algorithm: ChecksumKind::Crc64Nvme,
            is_composite: true,
            value: vec![5; 8],
        };
        let parts = vec![PartSummary {
            number: 300,
            size: 1 << 40,
            checksums: vec![checksum.clone(); 2],
        }];
        let chunks = BodyList {
            chunks: vec![chunk; 3],
            parts,
        };
        let bodies = [
            BodyPlace::INLINE,
            BodyPlace::sealed_inline(StoredKey::Wrapped(vec![8; 200])),
            BodyPlace::chunks(chunks.clone(), Some(StoredKey::Bare(DataKey::new([9; 32])))),
            BodyPlace::external_list(vec![chunk], Some(StoredKey::Wrapped(vec![8]))),
            BodyPlace::chunks(chunks, None),
            BodyPlace::external_list(vec![chunk], None),
        ];
        let text = |n: u8| (format!("name-{n}"), "w\u{e4}rts".repeat(usize::from(n)));
        for body in bodies {
            for class in [None, Some("GLACIER")] {
                for owner in [
                    BodyOwner::Upload(UploadId([6; 16])),
                    BodyOwner::Operation(OperationId {
                        id: [7; 16],
                        born: ringfort_ring::hlc::Timestamp(1 << 50),
                    }),
                ] {
                    let mut extensions = Default::default();
                    if let Some(class) = class {
                        set_storage_class(&mut extensions, class);
                    }
                    let state = KeyState {
                        head: Some(Box::new(ObjectHead {
                            version: Ballot::last_at(ringfort_ring::hlc::Timestamp(9)),
                            owner,
                            modified_ms: 1_700_000_000_000,
                            size: 12_345,
                            etag: "e".repeat(32),
                            headers: vec![text(1), text(30)],
                            metadata: vec![text(2)],
                            checksums: vec![checksum.clone()],
                            part_count: 300,
                            body: body.clone(),
                            extensions,
                        })),
                        ..KeyState::default()
                    };
                    let bytes = state.encode();
                    let level = level_of(&bytes).unwrap();
                    assert_eq!(level.0 == 3, body.key().is_some());
                    let whole = state.head.as_deref().map(ObjectSummary::from);
                    assert_eq!(object_summary(&bytes).unwrap(), whole);
                    // The shortest head here has more bytes.
                    assert!((0..300).all(|len| object_summary(&bytes[..len]).is_err()));
                }
            }
        }
        let nothing = KeyState::default().encode();
        assert_eq!(object_summary(&nothing).unwrap(), None);
        assert_eq!(object_summary(&[]), Err(DecodeError::Empty));
        assert!(matches!(
            object_summary(&[99, 0]),
            Err(DecodeError::Version(99))
        ));
    }
}
