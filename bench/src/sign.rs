//! SigV4 for clients that send much, with the signing key derived once a day.
//!
//! Only what is needed: header authentication; `host` and S3's own headers signed; paths and queries that arrive already
//! encoded and sorted.

use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};
use time::OffsetDateTime;

/// What is signed for a body that is not.
pub const UNSIGNED_PAYLOAD: &str = "UNSIGNED-PAYLOAD";

/// The SHA-256 of an empty body.
pub const EMPTY_PAYLOAD: &str = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/// Signs with one access key.
#[derive(Debug, Clone)]
pub struct Signer {
    access_key: String,
    secret_key: String,
    region: String,
    /// The day the key below was derived for, `YYYYMMDD`.
    day: String,
    key: Hmac<Sha256>,
    scope: String,
    /// The second that `amz_date` names.
    unix_s: Option<i64>,
    amz_date: String,
}

/// What is signed of a request.
#[derive(Debug, Clone, Copy)]
pub struct Unsigned<'a> {
    /// The method.
    pub method: &'a str,
    /// The `Host` header.
    pub host: &'a str,
    /// Encoded.
    pub path: &'a str,
    /// Encoded and sorted.
    pub query: &'a str,
    /// The others, names in lower case, each once, values without spaces at their ends or several in a row.
    pub headers: &'a [(&'a str, &'a str)],
    /// `x-amz-content-sha256`.
    pub payload_hash: &'a str,
}

/// The headers that, beside `x-amz-content-sha256`, make a request an authenticated one.
#[derive(Debug)]
pub struct Signed {
    /// `x-amz-date`.
    pub amz_date: String,
    /// `authorization`.
    pub authorization: String,
    /// The end of `authorization`, from which the signatures of chunks go on.
    pub signature: String,
}

impl Signer {
    /// For an access key and a region.
    #[must_use]
    pub fn new(access_key: &str, secret_key: &str, region: &str) -> Self {
        Self {
            access_key: access_key.to_owned(),
            secret_key: secret_key.to_owned(),
            region: region.to_owned(),
            day: String::new(),
            key: keyed(&[]),
            scope: String::new(),
            unix_s: None,
            amz_date: String::new(),
        }
    }

    /// Updates what depends on the time, once a second.
    fn set_time(&mut self, now: OffsetDateTime) {
        let unix_s = now.unix_timestamp();
        if self.unix_s.replace(unix_s) == Some(unix_s) {
            return;
        }
        let day = format!(
            "{:04}{:02}{:02}",
            now.year(),
            u8::from(now.month()),
            now.day()
        );
        self.amz_date = format!(
            "{day}T{:02}{:02}{:02}Z",
            now.hour(),
            now.minute(),
            now.second()
        );
        if day != self.day {
            self.key = keyed(&derive(&self.secret_key, &day, &self.region));
            self.scope = format!("{day}/{}/s3/aws4_request", self.region);
            self.day = day;
        }
    }

    /// Signs a request, sent at this time.
    pub fn sign(&mut self, request: &Unsigned<'_>, now: OffsetDateTime) -> Signed {
        self.set_time(now);
        let (amz_date, scope) = (self.amz_date.clone(), self.scope.as_str());
        let (payload_hash, own) = (request.payload_hash, request.headers.iter().copied());
        let is_signed = |name: &str| name.starts_with("x-amz-") || name.starts_with("x-minio-");
        let mut headers: Vec<(&str, &str)> = own.filter(|it| is_signed(it.0)).collect();
        headers.extend([
            ("host", request.host),
            ("x-amz-content-sha256", payload_hash),
            ("x-amz-date", &amz_date),
        ]);
        headers.sort_unstable();
        let names: Vec<&str> = headers.iter().map(|(name, _)| *name).collect();
        let names = names.join(";");
        let mut canonical = String::with_capacity(512);
        for part in [
            request.method,
            "\n",
            request.path,
            "\n",
            request.query,
            "\n",
        ] {
            canonical.push_str(part);
        }
        for (name, value) in headers {
            for part in [name, ":", value, "\n"] {
                canonical.push_str(part);
            }
        }
        for part in ["\n", &names, "\n", payload_hash] {
            canonical.push_str(part);
        }
        let hash = sha256_hex(canonical.as_bytes());
        let text = ["AWS4-HMAC-SHA256", &amz_date, scope, &hash].join("\n");
        let signature = hex::encode(self.key.clone().chain_update(text).finalize().into_bytes());
        let authorization = [
            "AWS4-HMAC-SHA256 Credential=",
            &self.access_key,
            "/",
            scope,
            ", SignedHeaders=",
            &names,
            ", Signature=",
            &signature,
        ]
        .concat();
        Signed {
            amz_date,
            authorization,
            signature,
        }
    }

    /// Signs the chunks of a request whose signature is `previous`. The function takes the SHA-256 of each chunk in turn.
    pub fn chunk_signer(
        &mut self,
        mut previous: String,
        now: OffsetDateTime,
    ) -> impl FnMut(&str) -> String {
        self.set_time(now);
        move |hash| {
            let (date, scope) = (&self.amz_date, &self.scope);
            let text = format!(
                "AWS4-HMAC-SHA256-PAYLOAD\n{date}\n{scope}\n{previous}\n{EMPTY_PAYLOAD}\n{hash}"
            );
            previous = hex::encode(self.key.clone().chain_update(text).finalize().into_bytes());
            previous.clone()
        }
    }
}

/// SHA-256, in hex.
#[must_use]
pub fn sha256_hex(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

fn derive(secret_key: &str, day: &str, region: &str) -> Vec<u8> {
    let mut key = mac(format!("AWS4{secret_key}").as_bytes(), day.as_bytes());
    for part in [region, "s3", "aws4_request"] {
        key = mac(&key, part.as_bytes());
    }
    key
}

fn keyed(key: &[u8]) -> Hmac<Sha256> {
    Hmac::new_from_slice(key).expect("HMAC takes keys of any length")
}

fn mac(key: &[u8], text: &[u8]) -> Vec<u8> {
    let mut mac = keyed(key);
    mac.update(text);
    mac.finalize().into_bytes().to_vec()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn derived_key_is_the_one_in_the_aws_documentation() {
        // "Examples of how to derive a signing key", IAM user guide; the service there is iam, so only the first two
        // steps are shared. The whole chain is checked by the signature below.
        let key = mac(b"AWS4wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY", b"20150830");
        assert_eq!(
            hex::encode(key),
            "0138c7a6cbd60aa727b2f653a522567439dfb9f3e72b21f9b25941a42f04a7cd"
        );
    }

    #[test]
    fn a_list_request_signs_as_in_the_s3_documentation() {
        // "Signature calculations: transferring payload in a single chunk", example GET Bucket (list objects).
        let mut signer = Signer::new(
            "AKIAIOSFODNN7EXAMPLE",
            "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY",
            "us-east-1",
        );
        let now = OffsetDateTime::from_unix_timestamp(1_369_353_600).unwrap();
        let request = Unsigned {
            method: "GET",
            host: "examplebucket.s3.amazonaws.com",
            path: "/",
            query: "max-keys=2&prefix=J",
            headers: &[],
            payload_hash: EMPTY_PAYLOAD,
        };
        let signed = signer.sign(&request, now);
        assert_eq!(signed.amz_date, "20130524T000000Z");
        assert!(signed.authorization.ends_with(
            "Signature=34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"
        ));
    }

    #[test]
    fn a_signer_follows_the_clock() {
        let new = || Signer::new("id", "secret", "us-east-1");
        let request = Unsigned {
            method: "GET",
            host: "h",
            path: "/",
            query: "",
            headers: &[],
            payload_hash: EMPTY_PAYLOAD,
        };
        let mut used = new();
        for unix_s in [0, 0, 1, 86_401, 1] {
            let now = OffsetDateTime::from_unix_timestamp(unix_s).unwrap();
            let (signed, expected) = (used.sign(&request, now), new().sign(&request, now));
            assert_eq!(signed.amz_date, expected.amz_date);
            assert_eq!(signed.authorization, expected.authorization);
        }
    }
}
