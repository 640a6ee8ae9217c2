//! Fuzzes streamed bodies. A parser's result must not depend on how the network splits the body.

use super::{NOW_MS, checked};
use crate::checksum::ChecksumAlgorithm;
use crate::chunked::{ChunkFraming, ChunkedDecoder};
use crate::error::S3Error;
use crate::form::{FileReader, FormReader, PostForm, PostPolicy};
use crate::sigv4::{FormAuth, Verifier, sign_chunk, sign_trailer, streaming_signer};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http::HeaderMap;
use ringfort_fuzz::{fuzz, pieces};

const DATA: &str = "Hello, Ringfort!";
const CHECKSUM: &str = "x-amz-checksum-crc32:ExPmgA==";
const CRC32: Option<ChecksumAlgorithm> = Some(ChecksumAlgorithm::Crc32);

fn decode(framing: &ChunkFraming, input: &[u8]) -> Result<Vec<u8>, S3Error> {
    let read = |pieces: &[&[u8]]| {
        let mut decoder = ChunkedDecoder::new(framing.clone(), DATA.len() as u64);
        let mut data = Vec::new();
        for piece in pieces {
            decoder.push(Bytes::copy_from_slice(piece), &mut data)?;
        }
        decoder.finish().map(|_| data.concat())
    };
    let whole = checked(read(&[input]));
    assert_eq!(whole.as_ref().ok(), read(&pieces(input)).as_ref().ok());
    whole
}

#[test]
fn fuzz_unsigned_chunks() {
    let example = format!("10\r\n{DATA}\r\n0\r\n{CHECKSUM}\r\n\r\n");
    let framing = ChunkFraming::UnsignedWithTrailer(CRC32);
    fuzz("unsigned chunks", &[example], |input| {
        decode(&framing, input).map(|data| assert_eq!(data.len(), DATA.len()))
    });
}

#[test]
fn fuzz_signed_chunks() {
    let signer = streaming_signer([7; 32]);
    let first = sign_chunk(&hex::encode([7; 32]), DATA.as_bytes());
    let last = sign_chunk(&first, b"");
    let chunks = format!("10;chunk-signature={first}\r\n{DATA}\r\n0;chunk-signature={last}\r\n");
    let signature = sign_trailer(&last, &format!("{CHECKSUM}\n"));
    let trailer = format!("{CHECKSUM}\r\nx-amz-trailer-signature:{signature}\r\n");
    for (name, framing, end) in [
        ("signed chunks", ChunkFraming::Signed(signer.clone()), ""),
        (
            "signed trailers",
            ChunkFraming::SignedWithTrailer(signer, CRC32),
            &trailer,
        ),
    ] {
        fuzz(name, &[format!("{chunks}{end}\r\n")], |input| {
            decode(&framing, input).map(|data| assert_eq!(data, DATA.as_bytes()))
        });
    }
}

fn form_with(fields: &[(&str, &str)]) -> String {
    let head = "--edge\r\nContent-Disposition: form-data; name=";
    let fields: Vec<_> = fields
        .iter()
        .map(|(name, value)| format!("{head}\"{name}\"\r\n\r\n{value}\r\n"))
        .collect();
    format!(
        "{}{head}file; filename=\"a/b.txt\"\r\n\r\nx\r\n--edg\r\n--edge--\r\n",
        fields.concat()
    )
}

fn read_form(pieces: &[&[u8]]) -> Result<(PostForm, Vec<u8>), S3Error> {
    let (mut reader, mut pieces) = (FormReader::new("edge"), pieces.iter());
    let (form, start) = loop {
        let piece = pieces.next().ok_or_else(|| reader.refuse_end())?;
        if let Some(read) = reader.push(piece)? {
            break read;
        }
    };
    let (mut file, mut data) = (FileReader::new("edge"), Vec::new());
    file.push(start, &mut data)?;
    for piece in pieces {
        file.push(Bytes::copy_from_slice(piece), &mut data)?;
    }
    file.finish().map(|()| (form, data.concat()))
}

#[test]
fn fuzz_forms() {
    let examples = [
        form_with(&[("key", "up/${filename}")]),
        form_with(&[
            ("key", "k"),
            ("tagging", "<Tagging><TagSet/></Tagging>"),
            ("success_action_redirect", "https://example.com/?a#b"),
            ("policy", "e30="),
            ("x-amz-algorithm", "AWS4-HMAC-SHA256"),
            ("x-amz-credential", "KEY/20130524/us-east-1/s3/aws4_request"),
            ("x-amz-date", "20130524T000000Z"),
            ("x-amz-signature", &"0".repeat(64)),
        ]),
    ];

    let verifier = Verifier::new("us-east-1");
    fuzz("POST forms", &examples, |input| {
        let whole = checked(read_form(&[input]));
        assert_eq!(whole.as_ref().ok(), read_form(&pieces(input)).as_ref().ok());
        let (form, _) = whole?;
        if let Some(auth) = checked(FormAuth::read(|name| form.get(name)))? {
            assert!(verifier.verify_form(&auth, "secret").is_err());
        }
        let _ = form.success("bucket", checked(form.key())?.as_str(), "etag");
        checked(form.headers(&HeaderMap::new()))
    });
}

#[test]
fn fuzz_form_policies() {
    let (form, _) =
        read_form(&[form_with(&[("key", "up/é"), ("acl", "private")]).as_bytes()]).unwrap();
    let example = r#"{"expiration": "2030-01-01T00:00:00.000Z", "conditions": [{"bucket": "b"},
        ["starts-with", "$key", "up/"], ["eq", "$acl", "private"], ["content-length-range", 1, 100]]}"#;
    fuzz("POST policies", &[example], |input| {
        let policy = checked(PostPolicy::read(&BASE64_STANDARD.encode(input)))?;
        checked(policy.check(&form, "b", NOW_MS))
    });
}
