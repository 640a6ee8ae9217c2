//! Reads the tar archive of a batch upload, which MinIO calls a snowball. Pure.
//!
//! Promises: an archive is accepted or refused as a whole, and no entry is left out unless the request asks for that.

use crate::extension::{AUTO_EXTRACT, PREFIX, is_on, not_offered};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use ringfort_catalog::audit::shortened;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::headers::{METADATA_PREFIX, STORED};
use ringfort_s3::names::object_key;
use ringfort_types::id::ObjectKey;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::Read;
use tar::EntryType;

/// The longest archive, both as sent and unpacked. It is held in memory, because its signature can only be checked at its end.
pub const ARCHIVE_BYTES_MAX: usize = 64 << 20;
/// The most entries in an archive. This many can be stored before a client stops waiting for the answer.
const ENTRIES_MAX: usize = 10_000;
const PATH_BYTES_MAX: usize = 4096;
const ENTRY_HEADERS_MAX: usize = 100;

const BLOCK_BYTES: usize = 512;
/// Begins the key of an archive from minio-go, which leaves out the blocks of zeros that end an archive.
const GO_ARCHIVE: &str = "snowball-upload-";

const OPTIONS: &str = "x-amz-meta-minio-snowball-";
const KEY_PREFIX: &str = "x-amz-meta-minio-snowball-prefix";
const IGNORE_FOLDERS: &str = "x-amz-meta-minio-snowball-ignore-dirs";
/// How the headers begin that describe the archive, and not the objects in it.
const OF_ARCHIVE: [&str; 7] = [
    AUTO_EXTRACT,
    OPTIONS,
    "content-",
    "x-amz-checksum-",
    "x-amz-decoded-content-length",
    "x-amz-sdk-checksum-",
    "x-amz-trailer",
];

/// One object of an archive.
#[derive(Debug)]
pub struct BatchEntry {
    /// Its key, which never begins with a slash.
    pub key: ObjectKey,
    /// Its bytes.
    pub body: Bytes,
    own_headers: Vec<(HeaderName, HeaderValue)>,
}

impl BatchEntry {
    /// The headers of a PutObject for it: those of the archive's request, and its own.
    pub fn headers(&self, request: &HeaderMap) -> HeaderMap {
        let shared = request
            .iter()
            .filter(|(name, _)| !OF_ARCHIVE.iter().any(|it| name.as_str().starts_with(it)));
        let mut headers: HeaderMap = shared
            .map(|(name, value)| (name.clone(), value.clone()))
            .collect();
        for (name, value) in &self.own_headers {
            headers.insert(name, value.clone());
        }
        headers
    }
}

/// The objects of an archive that came with this key and these headers. Of several entries with one name, the last counts.
///
/// # Errors
/// `InvalidRequest` for a damaged archive, `EntityTooLarge`, or `NotImplemented` for what cannot be stored.
pub fn read_archive(
    sent: Bytes,
    key: &str,
    headers: &HeaderMap,
) -> Result<Vec<BatchEntry>, S3Error> {
    let prefix = headers
        .get(KEY_PREFIX)
        .map_or(&[][..], HeaderValue::as_bytes);
    let ignores_folders = is_on(headers, IGNORE_FOLDERS)?;
    let archive = decompress(sent)?;
    let mut objects = BTreeMap::new();
    let mut end = 0;
    let mut reader = tar::Archive::new(&archive[..]);
    for entry in reader.entries().map_err(unreadable)? {
        let mut entry = entry.map_err(unreadable)?;
        let start = usize::try_from(entry.raw_file_position()).map_err(unreadable)?;
        end = start.saturating_add(usize::try_from(entry.size()).map_err(unreadable)?);
        let mut name = clean_path(&[prefix, b"/", &entry.path_bytes()].concat())?;
        let is_folder = match entry.header().entry_type() {
            EntryType::Regular => entry.path_bytes().ends_with(b"/"),
            EntryType::Directory => true,
            EntryType::XGlobalHeader => continue,
            _ => {
                return Err(unsupported(format!(
                    "{name:?}, which is neither a file nor a folder"
                )));
            }
        };
        match (is_folder, name.is_empty()) {
            (true, is_root) if is_root || ignores_folders => continue,
            (true, _) => name.push('/'),
            (false, true) => return Err(unreadable("a file has no name")),
            (false, false) => {}
        }
        let body = archive.get(start..end);
        let object = BatchEntry {
            key: object_key(name.clone())?,
            body: archive.slice_ref(body.ok_or_else(|| unreadable("it ends inside a file"))?),
            own_headers: own_headers(&mut entry)?,
        };
        objects.insert(name, object);
        if objects.len() > ENTRIES_MAX {
            return Err(too_large());
        }
    }
    // The reader stops at the first block of zeros.
    if reader.into_inner().iter().any(|byte| *byte != 0) {
        return Err(unreadable("there is data after its end"));
    }
    if archive.len().saturating_sub(end) < BLOCK_BYTES && !key.starts_with(GO_ARCHIVE) {
        return Err(unreadable("its end is missing, so it may lack files"));
    }
    Ok(objects.into_values().collect())
}

/// Python's SDK compresses with gzip, Java's with Snappy, and Go's with S2.
fn decompress(sent: Bytes) -> Result<Bytes, S3Error> {
    let decoder: Box<dyn Read + '_> = if sent.starts_with(b"\x1f\x8b\x08") {
        Box::new(flate2::bufread::MultiGzDecoder::new(&sent[..]))
    } else if sent.starts_with(b"\xff\x06\0\0sNaPpY") {
        Box::new(snap::read::FrameDecoder::new(&sent[..]))
    } else if sent.starts_with(b"\xff\x06\0\0S2sTwO") {
        return Err(unsupported("S2 compression: turn compression off"));
    } else {
        return Ok(sent);
    };
    let mut archive = Vec::new();
    let mut decoder = decoder.take(ARCHIVE_BYTES_MAX as u64);
    decoder.read_to_end(&mut archive).map_err(unreadable)?;
    match decoder.get_mut().read(&mut [0]).map_err(unreadable)? {
        0 => Ok(archive.into()),
        _ => Err(too_large()),
    }
}

/// A path without empty and `.` components.
fn clean_path(path: &[u8]) -> Result<String, S3Error> {
    let path = str::from_utf8(path).map_err(|_| unreadable("a name is not UTF-8"))?;
    if path.len() > PATH_BYTES_MAX {
        return Err(unreadable("a name is too long"));
    }
    let parts: Vec<_> = path
        .split('/')
        .filter(|it| !["", "."].contains(it))
        .collect();
    match parts.contains(&"..") {
        true => Err(unreadable("a name has the component \"..\"")),
        false => Ok(parts.join("/")),
    }
}

/// The headers that Go's SDK puts in an entry's PAX records.
fn own_headers(
    entry: &mut tar::Entry<'_, &[u8]>,
) -> Result<Vec<(HeaderName, HeaderValue)>, S3Error> {
    let mut headers = Vec::new();
    for record in entry
        .pax_extensions()
        .map_err(unreadable)?
        .into_iter()
        .flatten()
    {
        let record = record.map_err(unreadable)?;
        let key = record.key().map_err(unreadable)?;
        let name = match key.strip_prefix("minio.metadata.") {
            Some(name) => HeaderName::try_from(name).map_err(unreadable)?,
            None if key.starts_with("minio.") => return Err(not_offered(shortened(key))),
            None if key.starts_with("GNU.sparse.") => return Err(unsupported("a sparse file")),
            None => continue,
        };
        let text = name.as_str();
        if text.starts_with(METADATA_PREFIX)
            || STORED.contains(&text)
            || ["x-amz-storage-class", "x-amz-tagging"].contains(&text)
        {
            let value = HeaderValue::from_bytes(record.value_bytes()).map_err(unreadable)?;
            headers.push((name, value));
        } else if ["x-amz-", "if-", PREFIX]
            .iter()
            .any(|it| text.starts_with(it))
        {
            return Err(unsupported(format!("the header {name} on a single file")));
        }
        if headers.len() > ENTRY_HEADERS_MAX {
            return Err(ErrorCode::MetadataTooLarge.into());
        }
    }
    Ok(headers)
}

/// The error for an archive that is beyond the limits.
pub fn too_large() -> S3Error {
    let mib = ARCHIVE_BYTES_MAX >> 20;
    let why = format!(
        "An archive can have at most {ENTRIES_MAX} files, and {mib} MiB when unpacked. Send smaller batches."
    );
    S3Error::with_message(ErrorCode::EntityTooLarge, why)
}

fn unreadable(why: impl Display) -> S3Error {
    // The library's messages quote raw bytes, which XML cannot carry.
    let why = shortened(&why.to_string()).replace(char::is_control, "?");
    let why =
        format!("The body must be a tar archive, plain or compressed with gzip or Snappy: {why}");
    S3Error::invalid_request(why)
}

fn unsupported(what: impl Display) -> S3Error {
    let why = format!("Ringfort cannot unpack an archive with {what}.");
    S3Error::with_message(ErrorCode::NotImplemented, why)
}
