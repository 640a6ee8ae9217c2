//! The decisions that garbage collection makes without asking other replicas. No I/O.

use ringfort_coordinator::{Owned, is_untidy};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::DiskId;
use ringfort_ring::piece::chunk_of;
use ringfort_ring::quorum::QuorumRule;
use ringfort_ring::register::bound;
use ringfort_types::id::{ChunkId, RowKey, UploadId};
use ringfort_types::lost::is_lost;
use ringfort_types::manifest::{BodyOwner, ChunkOwner, KeyState, PartState};

/// How a pass classifies a row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// The row holds no information, and may be dropped once it is old enough.
    Tombstone {
        /// Whether the tombstone is old enough to be dropped.
        is_old: bool,
    },
    /// The row belongs to this multipart upload. It holds a part, or the chunks of a part that was replaced.
    Part(UploadId),
    /// The row of an object key that is still needed, for example because it holds an object or an open upload.
    Key,
    /// An object's main row that has a pending note about an older version. The note says that the version was removed or
    /// changed. The version's own row may not reflect that yet.
    Untidy {
        /// Whether the row has been unchanged for as long as tombstones are kept.
        is_old: bool,
    },
    /// An object with an unfinished rewrite. A rewrite stores the object's body anew, for example to encrypt it. Either the new
    /// body is not committed yet, or the row still refers to the old body.
    Rewriting,
    /// A row that this release cannot fully decode, and must therefore leave alone.
    Unknown,
}

/// Classifies a row; tombstones at or before `cutoff` are old.
pub(super) fn kind_of(
    key: &RowKey,
    ballot: Ballot,
    state: &[u8],
    now_ms: u64,
    cutoff: Timestamp,
) -> Kind {
    let is_old = ballot.time <= cutoff;
    match key.part {
        Some(part) if is_lost(state) => Kind::Part(part.upload),
        None if is_lost(state) => Kind::Key,
        Some(part) => match PartState::decode(state) {
            Ok(state) if state.is_collectable() => Kind::Tombstone { is_old },
            // The part is already deleted, but its row carries data that only a later release understands.
            Ok(state) if state.part.is_none() && state.replaced().is_empty() => Kind::Unknown,
            Ok(_) => Kind::Part(part.upload),
            Err(_) => Kind::Unknown,
        },
        None => match KeyState::decode(state) {
            Ok(state) if state.is_collectable(now_ms) => Kind::Tombstone { is_old },
            Ok(state) if !state.rewrites().is_empty() => Kind::Rewriting,
            Ok(state) if is_untidy(&state) => Kind::Untidy { is_old },
            Ok(_) => Kind::Key,
            Err(_) => Kind::Unknown,
        },
    }
}

/// Whether a disk is the first member of a partition that is not moving.
pub(super) fn is_first(rule: &QuorumRule, disk: DiskId) -> bool {
    !rule.is_joint()
        && rule
            .members()
            .first()
            .is_some_and(|member| member.disk == disk)
}

/// Whether `disk` is the one to look for garbage in a partition in pass number `pass`. The partition's members take turns, one
/// per pass. Always false while the partition is moving.
pub(super) fn has_turn(rule: &QuorumRule, disk: DiskId, pass: u64) -> bool {
    let members = rule.members();
    let place = members.iter().position(|member| member.disk == disk);
    let (Some(place), Ok(count)) = (place, u64::try_from(members.len())) else {
        return false;
    };
    !rule.is_joint() && u64::try_from(place).is_ok_and(|place| pass % count == place)
}

/// Whether `owner` is a write that began at or after `bound`. Such a write may still be in progress, so its chunks must be kept.
///
/// Always false for a multipart upload, because the object's key shows whether an upload is in progress. The key lists the upload
/// as open before any chunk is written. Once the upload is no longer listed, the set of chunks to keep is final.
pub(super) fn is_young(owner: &BodyOwner, bound: Timestamp) -> bool {
    match owner {
        BodyOwner::Operation(operation) => !bound::is_dead(operation.born, bound, false),
        BodyOwner::Upload(_) => false,
    }
}

/// Whether a key's state on this disk refers to the chunk. The state may be stale, so `true` is a reason to keep the chunk, but
/// `false` is no reason to delete it.
pub(super) fn is_named_here(state: &KeyState, owner: &ChunkOwner, chunk: ChunkId) -> bool {
    if let Some(head) = state.head.as_ref().filter(|head| head.owner == owner.owner) {
        // A large object's chunk list is stored outside its row, so the list cannot be searched here. But an object from a single
        // write uses every chunk that the write stored, so a matching owner is enough. This shortcut does not work for a
        // multipart upload, which may have unused parts.
        let names_all =
            head.body.has_external_list() && matches!(owner.owner, BodyOwner::Operation(_));
        let ids = ids_in_manifests(chunk);
        return names_all
            || head
                .body
                .named_chunks()
                .any(|named| ids.contains(&named.id));
    }
    match owner.owner {
        _ if state.rewrites().protects(owner.owner) => true,
        BodyOwner::Upload(upload) => state.has_open(upload),
        BodyOwner::Operation(_) => false,
    }
}

/// Whether the part rows of `upload` are still needed. A client's upload needs them while it is open. An internal upload needs
/// them while it is receiving an object from another site.
pub(super) fn needs_parts(state: &KeyState, upload: UploadId) -> bool {
    state.has_open(upload) || state.rewrites().protects(BodyOwner::Upload(upload))
}

/// Whether `chunk` must be kept. The chunk was stored by a write or upload, and `owned` says which chunks that write or upload
/// still needs.
pub(crate) fn is_spared(owned: &Owned, chunk: ChunkId) -> bool {
    match owned {
        Owned::OpenUpload => true,
        Owned::Chunks(named) => ids_in_manifests(chunk).iter().any(|id| named.contains(id)),
        Owned::Nothing => false,
    }
}

/// Returns the two ids by which an object may refer to the data with the id `stored`.
///
/// Objects refer to whole chunks. So if `stored` looks like the id of an erasure-coded fragment, the id of its whole chunk is
/// returned.
///
/// `stored` itself is always returned too. Old whole chunks have random ids, and such an id may look like a
/// fragment's by chance.
fn ids_in_manifests(stored: ChunkId) -> [ChunkId; 2] {
    [stored, ChunkId(chunk_of(stored.0))]
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_engine::is_bare;
    use ringfort_ring::id::{Epoch, PartitionId};
    use ringfort_ring::quorum::Replica;
    use ringfort_types::id::{BucketId, ObjectKey, OperationId};
    use ringfort_types::manifest::{
        BodyList, BodyPlace, ChunkRef, EndedUpload, ObjectHead, UploadEnd,
    };
    use std::collections::HashSet;

    fn member(n: u128) -> Replica {
        Replica {
            disk: DiskId::from_u128(n),
            joined: Epoch(1),
        }
    }

    fn chunk(n: u8) -> ChunkRef {
        ChunkRef {
            id: ChunkId([n; 16]),
            len: 1,
            digest: [n; 32],
        }
    }

    fn operation(born_ms: u64) -> BodyOwner {
        BodyOwner::Operation(OperationId {
            id: [1; 16],
            born: Timestamp::from_ms(born_ms),
        })
    }

    fn owned_by(owner: BodyOwner) -> ChunkOwner {
        ChunkOwner {
            bucket: BucketId([1; 16]),
            partition: PartitionId(0),
            key: ObjectKey::parse("k").unwrap(),
            owner,
        }
    }

    fn head(owner: BodyOwner, body: BodyPlace) -> KeyState {
        KeyState {
            head: Some(Box::new(ObjectHead {
                version: Ballot::ZERO,
                owner,
                modified_ms: 0,
                size: 1,
                etag: String::new(),
                headers: Vec::new(),
                metadata: Vec::new(),
                checksums: Vec::new(),
                part_count: 0,
                body,
                extensions: Default::default(),
            })),
            ..KeyState::default()
        }
    }

    #[test]
    fn the_members_of_a_row_take_turns_and_none_while_it_moves() {
        let rule = QuorumRule::stable(vec![member(1), member(2), member(3)]);
        for pass in 0..9 {
            let turns: Vec<_> = (1..=4)
                .filter(|n| has_turn(&rule, DiskId::from_u128(*n), pass))
                .collect();
            assert_eq!(turns, [u128::from(pass % 3) + 1]);
        }
        assert!(is_first(&rule, DiskId::from_u128(1)));
        assert!(!is_first(&rule, DiskId::from_u128(2)));
        let joint = QuorumRule::joint(rule.members(), rule.members());
        assert!((0..3).all(|pass| !has_turn(&joint, DiskId::from_u128(1), pass)));
        assert!(!is_first(&joint, DiskId::from_u128(1)));
    }

    #[test]
    fn only_rows_with_nothing_to_tell_are_tombstones() {
        const NOW_MS: u64 = 20 * EndedUpload::KEPT_MS;
        let at = |ms| Ballot::last_at(Timestamp::from_ms(ms));
        let key = RowKey::object(BucketId([1; 16]), ObjectKey::parse("k").unwrap());
        let kind = |state: &KeyState, ms| {
            let cutoff = Timestamp::from_ms(50);
            kind_of(&key, at(ms), &state.encode(), NOW_MS, cutoff)
        };
        let empty = KeyState::default();
        assert_eq!(kind(&empty, 50), Kind::Tombstone { is_old: true });
        assert_eq!(kind(&empty, 51), Kind::Tombstone { is_old: false });
        let ended = KeyState {
            ended: vec![EndedUpload {
                id: UploadId([1; 16]),
                ended_ms: NOW_MS,
                how: UploadEnd::Aborted,
            }],
            ..KeyState::default()
        };
        assert_eq!(kind(&ended, 1), Kind::Key);
        assert!(is_bare(&empty.encode()) && is_bare(&ended.encode()));
        let live = head(operation(1), BodyPlace::INLINE);
        assert!(!is_bare(&live.encode()));
        assert_eq!(kind(&live, 1), Kind::Key);
        let garbled = kind_of(&key, at(1), &[9], NOW_MS, Timestamp::MAX);
        assert_eq!(garbled, Kind::Unknown);

        let part = RowKey::part(key.bucket, key.key.clone(), UploadId([4; 16]), 1);
        let part_kind =
            |state: &PartState| kind_of(&part, at(1), &state.encode(), NOW_MS, Timestamp::MAX);
        let mut state = PartState::default();
        assert_eq!(part_kind(&state), Kind::Tombstone { is_old: true });
        state.replace(ringfort_types::manifest::PartHead {
            modified_ms: 0,
            size: 0,
            md5: [0; 16],
            checksums: Vec::new(),
            chunks: vec![chunk(1)],
            extensions: Default::default(),
        });
        assert_eq!(part_kind(&state), Kind::Part(UploadId([4; 16])));
        state.clear();
        state.extensions = vec![(9, vec![1])].into();
        assert_eq!(part_kind(&state), Kind::Unknown);
    }

    #[test]
    fn an_operation_is_judged_when_it_is_older_than_the_bound_and_an_upload_always() {
        let bound = Timestamp::from_ms(10);
        assert!(is_young(&operation(10), bound));
        assert!(!is_young(&operation(9), bound));
        assert!(!is_young(&BodyOwner::Upload(UploadId([1; 16])), bound));
    }

    #[test]
    fn what_a_state_names_is_left_alone() {
        let listed = BodyPlace::external_list(vec![chunk(7)], None);
        let chunks = BodyPlace::chunks(
            BodyList {
                chunks: vec![chunk(1)],
                parts: Vec::new(),
            },
            None,
        );
        let upload = BodyOwner::Upload(UploadId([1; 16]));
        let named =
            |state: &KeyState, owner, n| is_named_here(state, &owned_by(owner), ChunkId([n; 16]));

        let by_operation = head(operation(5), chunks.clone());
        assert!(named(&by_operation, operation(5), 1));
        assert!(!named(&by_operation, operation(5), 2));
        assert!(!named(&by_operation, operation(6), 1));
        assert!(named(&head(operation(5), listed.clone()), operation(5), 2));

        let by_upload = head(upload, listed);
        assert!(named(&by_upload, upload, 7));
        assert!(!named(&by_upload, upload, 2));
        assert!(!named(&KeyState::default(), upload, 7));

        let some = Owned::Chunks(HashSet::from([ChunkId([1; 16])]));
        assert!(is_spared(&some, ChunkId([1; 16])));
        assert!(!is_spared(&some, ChunkId([2; 16])));
        assert!(is_spared(&Owned::OpenUpload, ChunkId([2; 16])));
        assert!(!is_spared(&Owned::Nothing, ChunkId([1; 16])));
    }
}
