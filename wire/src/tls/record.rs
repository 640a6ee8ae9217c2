//! TLS 1.3 records after the handshake (RFC 8446, section 5). No I/O.
//!
//! ```text
//! record := 23, 3, 3, length 2 (big-endian), AEAD of (content, content type 1, zeros), tag 16
//! ```
//!
//! rustls derives the keys and aws-lc encrypts. This file only lays records out, so that the cipher can read from and write to
//! the caller's buffers.

use aws_lc_rs::aead::{self, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use rustls::{AlertDescription, ConnectionTrafficSecrets, ContentType, Error, InvalidMessage};

const PREFIX: [u8; 3] = [23, 3, 3];
pub(super) const HEADER_BYTES: usize = PREFIX.len() + size_of::<u16>();
const TAG_BYTES: usize = 16;
/// How much longer a record is than its content.
const OVERHEAD_BYTES: usize = HEADER_BYTES + size_of::<u8>() + TAG_BYTES;
pub(super) const CONTENT_MAX_BYTES: usize = 16 * 1024;
pub(super) const RECORD_MAX_BYTES: usize = CONTENT_MAX_BYTES + OVERHEAD_BYTES;

/// How many records a key encrypts before it is replaced. AES-GCM allows nearly three times as many (section 5.5).
pub(super) const RECORDS_PER_KEY: u64 = 1 << 23;

/// A handshake message: the sender changes its key.
pub(super) const KEY_UPDATE: &[u8] = &[24, 0, 0, 1, 0];
/// The same, and the receiver has to change its own too.
const KEY_UPDATE_REQUEST: &[u8] = &[24, 0, 0, 1, 1];
/// An alert: the sender has finished.
pub(super) const CLOSE_NOTIFY: &[u8] = &[1, 0];

/// The number of the next record and the key, as rustls hands them over.
pub(super) type Secrets = (u64, ConnectionTrafficSecrets);

/// The key of one direction.
pub(super) struct Key {
    cipher: LessSafeKey,
    iv: [u8; NONCE_LEN],
    records: u64,
}

/// What an authenticated record holds.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// So many bytes at the start of the plaintext.
    Data(usize),
    KeyUpdate {
        is_request: bool,
    },
    Close,
}

impl Key {
    pub(super) fn new((records, secrets): Secrets) -> Result<Self, Error> {
        use ConnectionTrafficSecrets::{Aes128Gcm, Aes256Gcm, Chacha20Poly1305};
        let unsupported = || Error::General("the cipher is not supported".to_owned());
        let (algorithm, key, iv) = match secrets {
            Aes128Gcm { key, iv } => (&aead::AES_128_GCM, key, iv),
            Aes256Gcm { key, iv } => (&aead::AES_256_GCM, key, iv),
            Chacha20Poly1305 { key, iv } => (&aead::CHACHA20_POLY1305, key, iv),
            _ => return Err(unsupported()),
        };
        let key = UnboundKey::new(algorithm, key.as_ref()).map_err(|_| unsupported())?;
        Ok(Self {
            cipher: LessSafeKey::new(key),
            iv: iv.as_ref().try_into().map_err(|_| unsupported())?,
            records,
        })
    }

    /// How many records it has been used for.
    pub(super) fn records(&self) -> u64 {
        self.records
    }

    /// Writes a record of at most [`CONTENT_MAX_BYTES`] to the start of `to`, and returns its length.
    pub(super) fn seal(
        &mut self,
        kind: ContentType,
        content: &[u8],
        to: &mut [u8],
    ) -> Result<usize, Error> {
        let len = content.len() + OVERHEAD_BYTES;
        let record = to.get_mut(..len).ok_or(Error::EncryptError)?;
        let (header, body) = record.split_at_mut(HEADER_BYTES);
        let body_len = u16::try_from(body.len()).map_err(|_| Error::EncryptError)?;
        header[..PREFIX.len()].copy_from_slice(&PREFIX);
        header[PREFIX.len()..].copy_from_slice(&body_len.to_be_bytes());
        let (sealed, rest) = body.split_at_mut(content.len());
        let (nonce, aad) = (self.next_nonce()?, Aad::from(header));
        self.cipher
            .seal_out_of_place_scatter(nonce, aad, content, sealed, &[kind.into()], rest)
            .map_err(|_| Error::EncryptError)?;
        Ok(len)
    }

    /// Decrypts a whole record into `to`, which has its [`plaintext_len`].
    pub(super) fn open(&mut self, record: &[u8], to: &mut [u8]) -> Result<Content, Error> {
        let (header, body) = record.split_at(HEADER_BYTES);
        let (sealed, tag) = body.split_at(to.len());
        let (nonce, aad) = (self.next_nonce()?, Aad::from(header));
        self.cipher
            .open_separate_gather(nonce, aad, sealed, tag, to)
            .map_err(|_| Error::DecryptError)?;
        content_of(to)
    }

    /// Decrypts a whole record where it is. The plaintext follows the header.
    pub(super) fn open_in_place(&mut self, record: &mut [u8]) -> Result<Content, Error> {
        let (header, body) = record.split_at_mut(HEADER_BYTES);
        let (nonce, aad) = (self.next_nonce()?, Aad::from(header));
        let opened = self.cipher.open_in_place(nonce, aad, body);
        content_of(opened.map_err(|_| Error::DecryptError)?)
    }

    fn next_nonce(&mut self) -> Result<Nonce, Error> {
        let mut nonce = self.iv;
        for (byte, of_number) in nonce.iter_mut().rev().zip(self.records.to_le_bytes()) {
            *byte ^= of_number;
        }
        self.records = self.records.checked_add(1).ok_or(Error::EncryptError)?;
        Ok(Nonce::assume_unique_for_key(nonce))
    }
}

/// The length that a header announces, without the header.
pub(super) fn body_len([.., high, low]: [u8; HEADER_BYTES]) -> usize {
    u16::from_be_bytes([high, low]).into()
}

/// The length of the record at the start of `bytes`, if all of it is there.
pub(super) fn whole_len(bytes: &[u8]) -> Result<Option<usize>, Error> {
    let Some(header) = bytes.first_chunk::<HEADER_BYTES>() else {
        return Ok(None);
    };
    if !header.starts_with(&PREFIX) {
        return Err(InvalidMessage::InvalidContentType.into());
    }
    match HEADER_BYTES + body_len(*header) {
        ..OVERHEAD_BYTES => Err(InvalidMessage::MessageTooShort.into()),
        len @ OVERHEAD_BYTES..=RECORD_MAX_BYTES => Ok((len <= bytes.len()).then_some(len)),
        _ => Err(Error::PeerSentOversizedRecord),
    }
}

/// The room that a whole record needs for its content, content type and padding.
pub(super) fn plaintext_len(record: &[u8]) -> usize {
    record.len() - HEADER_BYTES - TAG_BYTES
}

/// Nodes issue no session tickets, so a key update is the only handshake message that can come.
fn content_of(plaintext: &[u8]) -> Result<Content, Error> {
    let len = plaintext.iter().rposition(|byte| *byte != 0);
    let len = len.ok_or(InvalidMessage::InvalidContentType)?;
    match (plaintext[len].into(), &plaintext[..len]) {
        (ContentType::ApplicationData, _) => Ok(Content::Data(len)),
        (ContentType::Handshake, KEY_UPDATE) => Ok(Content::KeyUpdate { is_request: false }),
        (ContentType::Handshake, KEY_UPDATE_REQUEST) => Ok(Content::KeyUpdate { is_request: true }),
        (ContentType::Alert, &[_level, description]) => match description.into() {
            AlertDescription::CloseNotify => Ok(Content::Close),
            alert => Err(Error::AlertReceived(alert)),
        },
        _ => Err(InvalidMessage::UnexpectedMessage("a record after the handshake").into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn padding_is_dropped_and_unknown_content_is_refused() {
        assert_eq!(content_of(&[7, 0, 23, 0, 0]), Ok(Content::Data(2)));
        assert_eq!(content_of(&[23]), Ok(Content::Data(0)));
        for plaintext in [
            &[0, 0][..],
            &[1, 20],
            &[24, 0, 0, 1, 2, 22],
            &[1, 21],
            &[2, 40, 21],
        ] {
            assert!(content_of(plaintext).is_err(), "{plaintext:?}");
        }
    }

    #[test]
    fn a_bad_header_is_refused_without_waiting_for_its_body() {
        assert_eq!(whole_len(&[23, 3, 3, 0, 17]), Ok(None));
        assert_eq!(whole_len(&[23, 3, 3, 0x40, 17]), Ok(None));
        for header in [[23, 3, 3, 0, 16], [23, 3, 3, 0x40, 18], [21, 3, 3, 0, 17]] {
            assert!(whole_len(&header).is_err(), "{header:?}");
        }
    }
}
