//! Bodies that say whose they are, throughout: one of two writes, or of another length, shows.
//!
//! A body is cut into pieces of 16 KiB; each begins with the write's id and the piece's number, and is filled with the id.
//! The id ends with the body's length, so that whoever reads the first bytes knows all of them.
//! A [varied](varied_id) body has other bytes after its id, which also follow from the id.

use crate::model::digest;
use crate::random::mix;
use crate::texture;
use bytes::Bytes;

const PIECE_BYTES: usize = 16 * 1024;
/// Ends the writer's name in the id of a varied body.
const VARIED: char = '~';

/// The least that a body of ours can have: its id has room.
pub const BYTES_MIN: usize = 96;

/// The id of a write whose body has this many bytes. `who`: unique, without `|`, up to 64 bytes.
#[must_use]
pub fn id(who: &str, bytes: usize) -> String {
    format!("{who}-{}", bytes.max(BYTES_MIN))
}

/// Like [`id`], but the body may shrink less or not at all.
#[must_use]
pub fn varied_id(who: &str, bytes: usize) -> String {
    id(&format!("{who}{VARIED}"), bytes)
}

/// The body of a write. `None`: nobody made such an id.
#[must_use]
pub fn of(id: &str) -> Option<Bytes> {
    let (who, bytes) = id.rsplit_once('-')?;
    let bytes: usize = bytes.parse().ok()?;
    let filler = format!("{id}|").repeat(PIECE_BYTES / (id.len() + 1) + 1);
    let mut body = Vec::with_capacity(bytes + PIECE_BYTES);
    let mut piece = 0;
    while body.len() < bytes {
        let begin = body.len();
        body.extend_from_slice(format!("{id}|{piece:06}|").as_bytes());
        let left = PIECE_BYTES - (body.len() - begin);
        body.extend_from_slice(&filler.as_bytes()[..left]);
        piece += 1;
    }
    body.truncate(bytes);
    if who.ends_with(VARIED) {
        let seed = id.bytes().fold(0, |seed, byte| mix(seed ^ u64::from(byte)));
        texture::vary(body.get_mut(id.len() + 1..)?, seed);
    }
    Some(body.into())
}

/// The id that a body begins with.
#[must_use]
pub fn id_of(body: &[u8]) -> String {
    let end = body.iter().position(|byte| *byte == b'|');
    let begin = &body[..end.unwrap_or(body.len()).min(BYTES_MIN)];
    String::from_utf8_lossy(begin).into_owned()
}

/// What is wrong with a body that says that it is this write's.
#[must_use]
pub fn torn(id: &str, body: &[u8]) -> Option<String> {
    // The length first: what is not an id of ours may ask for any.
    let length = id.rsplit_once('-').map(|it| it.1);
    let whole = match length {
        Some(length) if length == body.len().to_string() => of(id),
        _ => None,
    };
    let Some(whole) = whole else {
        return Some(format!("{} bytes that say they are {id}'s", body.len()));
    };
    if whole == body {
        return None;
    }
    let at = whole.iter().zip(body).position(|(a, b)| a != b)?;
    let end = (at + 40).min(body.len());
    let there = String::from_utf8_lossy(&body[at..end]).into_owned();
    Some(format!("from byte {at} of {} on: {there}", body.len()))
}

/// The `ETag` of an object put at once, with its quotes.
#[must_use]
pub fn etag(body: &[u8]) -> String {
    format!("\"{}\"", digest::etag(body))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_body_has_its_length_and_says_whose_it_is() {
        for bytes in [BYTES_MIN, 200, PIECE_BYTES, PIECE_BYTES + 1, 3_000_000] {
            for id in [id("r1-c3-17", bytes), varied_id("r1-c3-17", bytes)] {
                let body = of(&id).unwrap();
                assert_eq!(body.len(), bytes);
                assert_eq!(id_of(&body), id);
                assert_eq!(torn(&id, &body), None);
            }
        }
    }

    #[test]
    fn a_torn_body_is_seen() {
        let (one, other) = (id("c1-1", 100_000), id("c1-2", 100_000));
        let (one_body, other_body) = (of(&one).unwrap(), of(&other).unwrap());
        for cut in [PIECE_BYTES, 65_536, 99_990] {
            let mixed = [&one_body[..cut], &other_body[cut..]].concat();
            assert!(torn(&one, &mixed).is_some(), "{cut}");
            assert!(torn(&one, &one_body[..cut]).is_some(), "{cut}");
        }
        let swapped = [
            &one_body[..16_384],
            &one_body[32_768..49_152],
            &one_body[32_768..],
        ]
        .concat();
        assert!(torn(&one, &swapped).is_some());
        assert!(torn("nobody", b"nobody|").is_some());
    }
}
