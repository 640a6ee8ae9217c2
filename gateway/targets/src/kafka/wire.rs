//! The four requests that a producer needs, and their answers (<https://kafka.apache.org/protocol>).
//!
//! Each has one fixed version, which every Kafka since 2.1 accepts.

use crate::{CLIENT_NAME, Message, SendError, Server};
use bytes::{Buf as _, BufMut as _, Bytes, TryGetError};
use std::collections::BTreeMap;
use std::time::Duration;

/// An API's key and version.
type Api = (i16, i16);
const PRODUCE: Api = (0, 7);
const METADATA: Api = (3, 4);
const SASL_HANDSHAKE: Api = (17, 1);
const SASL_AUTHENTICATE: Api = (36, 0);

/// `acks`: all in-sync replicas.
const ALL_REPLICAS: i16 = -1;
/// How long a leader waits for its replicas. It is shorter than the client waits, so that the reason arrives.
const REPLICAS_TIMEOUT_MS: i32 = 7_000;
/// A connection has one request in flight, and is dropped if that is cancelled. So answers cannot be confused.
const CORRELATION_ID: i32 = 1;
const RECORD_FORMAT: u8 = 2;
const ID_HEADER: &str = "id";
/// As in DNS. Each partition gets a copy of its leader's name, so a longer one could multiply an answer's size.
const HOST_BYTES_MAX: usize = 255;

/// Kafka's code for the outcome of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ErrorCode(i16);

impl ErrorCode {
    pub(super) fn is_ok(self) -> bool {
        self.0 == 0
    }

    /// Whether the client's knowledge of the leaders is outdated.
    pub(super) fn is_stale(self) -> bool {
        matches!(self.0, 3 | 5 | 6 | 56)
    }

    pub(super) fn is_too_large(self) -> bool {
        matches!(self.0, 10 | 18)
    }

    pub(super) fn explain(self) -> SendError {
        let why = match self.0 {
            3 => "the broker does not know the topic or the partition",
            5 => "the partition has no leader",
            6 => "the broker no longer leads the partition",
            7 => "the partition's replicas did not answer in time",
            10 | 18 => "the message is larger than the topic's max.message.bytes",
            19 | 20 => "the partition has fewer in-sync replicas than min.insync.replicas",
            29 => "the user is not authorized to write to the topic",
            32 => "the gateway's clock is too far from the broker's",
            56 => "the broker's disk has failed",
            87 => "the broker finds the record invalid",
            _ => "the broker refused the request",
        };
        SendError::new(format!("{why} (Kafka's error {})", self.0))
    }
}

/// A topic's partitions by their ids, each with its leader if it has one.
pub(super) type Leaders = Vec<(i32, Option<Server>)>;

/// The answer to a produce request.
pub(super) struct Produced {
    /// By the id of the partition.
    pub(super) codes: BTreeMap<i32, ErrorCode>,
    /// For how long a quota holds back the next request. This one has taken effect.
    pub(super) throttle: Duration,
}

pub(super) fn handshake_request(mechanism: &str) -> Vec<u8> {
    request(SASL_HANDSHAKE, |body| put_string(body, mechanism))
}

pub(super) fn read_handshake(mut answer: Answer) -> Result<(), SendError> {
    if answer.code()?.is_ok() {
        return Ok(());
    }
    let offered = answer.array(Answer::string)?.join(", ");
    Err(SendError::new(match offered.as_str() {
        "" => "the broker takes no password at this address: leave out --user".to_owned(),
        _ => format!("the broker checks passwords only with {offered}: set --sasl-mechanism"),
    }))
}

pub(super) fn authenticate_request(token: &[u8]) -> Vec<u8> {
    request(SASL_AUTHENTICATE, |body| put_bytes(body, token))
}

/// The broker's next SASL token.
pub(super) fn read_authenticate(mut answer: Answer) -> Result<Bytes, SendError> {
    let (code, why) = (answer.code()?, answer.string()?);
    if !code.is_ok() {
        return Err(SendError::new(format!(
            "the broker refused the user or the password: {why}"
        )));
    }
    let length = answer.0.try_get_i32()?;
    answer.take(length.into())
}

pub(super) fn metadata_request(topic: &str) -> Vec<u8> {
    request(METADATA, |body| {
        put_count(body, 1);
        put_string(body, topic);
        let may_create = false;
        body.put_u8(may_create.into());
    })
}

/// Empty if the broker shows no such topic.
pub(super) fn read_metadata(mut answer: Answer) -> Result<Leaders, SendError> {
    let _throttle_ms = answer.0.try_get_i32()?;
    let brokers = answer.array(|it| {
        let (id, host, port) = (it.0.try_get_i32()?, it.string()?, it.0.try_get_i32()?);
        let _rack = it.string()?;
        let port = u16::try_from(port).map_err(|_| malformed())?;
        if host.len() > HOST_BYTES_MAX {
            return Err(malformed());
        }
        Ok((id, Server { host, port }))
    })?;
    let brokers = BTreeMap::from_iter(brokers);
    let (_cluster, _controller) = (answer.string()?, answer.0.try_get_i32()?);
    let topics = answer.array(|it| {
        let (_code, _name, _is_internal) = (it.code()?, it.string()?, it.0.try_get_u8()?);
        it.array(|it| {
            let (_code, id, leader) = (it.code()?, it.0.try_get_i32()?, it.0.try_get_i32()?);
            let _replicas = it.array(|it| Ok(it.0.try_get_i32()?))?;
            let _in_sync = it.array(|it| Ok(it.0.try_get_i32()?))?;
            Ok((id, brokers.get(&leader).cloned()))
        })
    })?;
    let mut leaders = topics.concat();
    leaders.sort_by_key(|(id, _)| *id);
    Ok(leaders)
}

/// Each batch goes to the partition with its id, and must not be empty.
pub(super) fn produce_request(
    topic: &str,
    batches: &[(i32, Vec<&Message>)],
    now_ms: u64,
) -> Vec<u8> {
    request(PRODUCE, |body| {
        let no_transaction = -1;
        body.put_i16(no_transaction);
        body.put_i16(ALL_REPLICAS);
        body.put_i32(REPLICAS_TIMEOUT_MS);
        put_count(body, 1);
        put_string(body, topic);
        put_count(body, batches.len());
        for (partition, messages) in batches {
            body.put_i32(*partition);
            put_bytes(body, &record_batch(messages, now_ms));
        }
    })
}

pub(super) fn read_produced(mut answer: Answer) -> Result<Produced, SendError> {
    let topics = answer.array(|it| {
        let _name = it.string()?;
        it.array(|it| {
            let outcome = (it.0.try_get_i32()?, it.code()?);
            let (_offset, _time, _start) = (
                it.0.try_get_i64()?,
                it.0.try_get_i64()?,
                it.0.try_get_i64()?,
            );
            Ok(outcome)
        })
    })?;
    let throttle_ms = u64::try_from(answer.0.try_get_i32()?).unwrap_or(0);
    Ok(Produced {
        codes: topics.into_iter().flatten().collect(),
        throttle: Duration::from_millis(throttle_ms),
    })
}

/// <https://kafka.apache.org/documentation/#recordbatch>, without compression and without a producer's id.
fn record_batch(messages: &[&Message], now_ms: u64) -> Vec<u8> {
    let (attributes, first_offset, unknown) = (0, 0, -1_i8);
    let mut checked = Vec::new();
    checked.put_i16(attributes);
    let last_offset = messages.len().saturating_sub(1);
    put_count(&mut checked, last_offset);
    // The times of the first record and of the latest.
    checked.put_u64(now_ms);
    checked.put_u64(now_ms);
    // The producer's id, epoch and sequence number.
    checked.put_i64(unknown.into());
    checked.put_i16(unknown.into());
    checked.put_i32(unknown.into());
    put_count(&mut checked, messages.len());
    for (offset, message) in messages.iter().enumerate() {
        put_short_bytes(&mut checked, &record(offset, message));
    }
    let mut sized = Vec::new();
    // The leader's epoch.
    sized.put_i32(unknown.into());
    sized.put_u8(RECORD_FORMAT);
    sized.put_u32(crc32c::crc32c(&checked));
    sized.append(&mut checked);
    let mut batch = Vec::new();
    batch.put_i64(first_offset);
    put_bytes(&mut batch, &sized);
    batch
}

fn record(offset: usize, message: &Message) -> Vec<u8> {
    let (attributes, delay_ms, header_count) = (0, 0, 1);
    let mut record = vec![attributes];
    put_varint(&mut record, delay_ms);
    put_varint(&mut record, offset);
    put_short_bytes(&mut record, message.key.as_bytes());
    put_short_bytes(&mut record, &message.body);
    put_varint(&mut record, header_count);
    put_short_bytes(&mut record, ID_HEADER.as_bytes());
    put_short_bytes(&mut record, message.id.as_bytes());
    record
}

/// A whole request, with its length before it.
fn request((key, version): Api, write_body: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let (mut content, mut framed) = (Vec::new(), Vec::new());
    content.put_i16(key);
    content.put_i16(version);
    content.put_i32(CORRELATION_ID);
    put_string(&mut content, CLIENT_NAME);
    write_body(&mut content);
    put_bytes(&mut framed, &content);
    framed
}

/// Names have at most 255 bytes, and a round a few megabytes. So no length is cut off.
fn put_count(to: &mut Vec<u8>, count: usize) {
    to.put_i32(count.try_into().unwrap_or(i32::MAX));
}

fn put_string(to: &mut Vec<u8>, text: &str) {
    to.put_i16(text.len().try_into().unwrap_or(i16::MAX));
    to.put_slice(text.as_bytes());
}

fn put_bytes(to: &mut Vec<u8>, bytes: &[u8]) {
    put_count(to, bytes.len());
    to.put_slice(bytes);
}

fn put_short_bytes(to: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(to, bytes.len());
    to.put_slice(bytes);
}

/// Zigzag encoding doubles a number that is not negative.
fn put_varint(to: &mut Vec<u8>, number: usize) {
    let mut rest = number << 1;
    while rest >= 0x80 {
        to.push(rest.to_le_bytes()[0] | 0x80);
        rest >>= 7;
    }
    to.push(rest.to_le_bytes()[0]);
}

/// What is left to read of an answer.
pub(super) struct Answer(Bytes);

impl Answer {
    /// `content` is what follows the answer's length.
    pub(super) fn new(mut content: Bytes) -> Result<Self, SendError> {
        let is_ours = content.try_get_i32()? == CORRELATION_ID;
        is_ours.then_some(Self(content)).ok_or_else(malformed)
    }

    fn code(&mut self) -> Result<ErrorCode, SendError> {
        Ok(ErrorCode(self.0.try_get_i16()?))
    }

    fn string(&mut self) -> Result<String, SendError> {
        let length = self.0.try_get_i16()?;
        Ok(String::from_utf8_lossy(&self.take(length.into())?).into_owned())
    }

    /// A negative length stands for null, which counts as empty.
    fn take(&mut self, length: i64) -> Result<Bytes, SendError> {
        let length = usize::try_from(length).unwrap_or(0);
        let is_there = length <= self.0.len();
        is_there
            .then(|| self.0.split_to(length))
            .ok_or_else(malformed)
    }

    /// Each element takes some bytes, so a false count soon fails.
    fn array<T>(
        &mut self,
        read: impl Fn(&mut Self) -> Result<T, SendError>,
    ) -> Result<Vec<T>, SendError> {
        let count = self.0.try_get_i32()?;
        (0..count).map(|_| read(self)).collect()
    }
}

pub(super) fn malformed() -> SendError {
    SendError::new("the answer is not Kafka's: check the port, and whether it needs kafka+tls://")
}

impl From<TryGetError> for SendError {
    fn from(_: TryGetError) -> Self {
        malformed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_that_is_cut_off_or_lies_about_a_count_is_refused() {
        let mut whole = Vec::new();
        put_count(&mut whole, 1);
        put_string(&mut whole, "topic");
        put_count(&mut whole, 1);
        whole.put_i32(4);
        whole.put_i16(10);
        whole.put_bytes(0, 24);
        whole.put_i32(250);
        let read = |bytes: &[u8]| read_produced(Answer(Bytes::copy_from_slice(bytes)));
        let expected = (true, Duration::from_millis(250));
        assert_eq!(
            read(&whole).map(|it| (it.codes[&4].is_too_large(), it.throttle)),
            Ok(expected)
        );
        assert!((0..whole.len()).all(|length| read(&whole[..length]).is_err()));
        assert!(read(&i32::MAX.to_be_bytes()).is_err());
    }

    #[test]
    fn a_broker_with_an_overlong_name_is_refused() {
        let read = |host_bytes: usize| {
            let mut whole: Vec<u8> = Vec::new();
            // No throttle, one broker, and its id.
            for number in [0, 1, 7] {
                whole.put_i32(number);
            }
            put_string(&mut whole, &"h".repeat(host_bytes));
            whole.put_i32(9092);
            // No rack, cluster, controller or topic.
            whole.put_bytes(0, 12);
            read_metadata(Answer(whole.into()))
        };
        assert!(read(HOST_BYTES_MAX).is_ok());
        assert!(read(HOST_BYTES_MAX + 1).is_err());
    }
}
