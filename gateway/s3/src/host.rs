//! Finds the bucket in a request's `Host`. With the base domain `s3.example.com`, the host `photos.s3.example.com` means the
//! bucket `photos`.
//!
//! If the host matches no base domain, the bucket is taken from the path, because clients also reach a gateway by IP address, by
//! a proxy's name or through a tunnel. But a client that did put the bucket into such a host would write to the wrong place. A
//! request that shows signs of this mistake gets an error that explains what to configure.

use super::error::{ErrorCode, S3Error};
use super::names::BucketName;
use super::query::Query;
use http::HeaderMap;
use http::header::{CONTENT_LENGTH, HOST};

/// Extracts the bucket's name from `host`: with the base domain `s3.example.com`, `photos.s3.example.com` gives `photos`. The
/// longest matching base domain is used. Returns `None` if the host names no bucket, so that the bucket must be in the path.
pub(super) fn bucket_label(host: &str, base_domains: &[String]) -> Option<String> {
    let name = name_of(host)?;
    // A host that equals a base domain names no bucket. For example, if both `example.com` and `s3.example.com` are base domains,
    // the host `s3.example.com` does not mean the bucket `s3`.
    if is_base_domain(&name, base_domains) {
        return None;
    }
    base_domains
        .iter()
        .filter(|base| !base.is_empty())
        .filter_map(|base| {
            name.strip_suffix(base.to_ascii_lowercase().as_str())?
                .strip_suffix('.')
                .map(str::to_owned)
        })
        .min_by_key(String::len)
}

/// A `Host` such as `photos.example.com` that is under none of the gateway's configured base domains. The gateway then takes the
/// bucket from the path, although the client may have meant the bucket `photos`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownHost {
    /// What may be a bucket's name: `photos` in `photos.example.com`.
    pub label: String,
    /// The rest of the host: `example.com` in `photos.example.com`.
    pub domain: String,
}

impl UnknownHost {
    /// Splits `host` after its first label. Returns `None` if it is an IP address, has only one label like `localhost`, or
    /// matches a base domain.
    pub fn find(host: Option<&str>, base_domains: &[String]) -> Option<Self> {
        // Most requests name an IPv4 address or a single label, and end here.
        let host = host.filter(|it| it.contains('.') && it.contains(char::is_alphabetic))?;
        let name = name_of(host)?;
        if is_base_domain(&name, base_domains) || bucket_label(host, base_domains).is_some() {
            return None;
        }
        let (label, domain) = name.split_once('.')?;
        (!label.is_empty() && !domain.is_empty()).then(|| Self {
            label: label.to_owned(),
            domain: domain.to_owned(),
        })
    }

    /// Returns each way to read the host as `BUCKET.NAME`, where NAME is the gateway's own. A bucket's name may contain dots, so
    /// there can be several.
    ///
    /// The gateway's own names are `localhost`, the names below it, and `own_names`, which are in lower case. There, `*.NAME`
    /// also counts for NAME. A host that is itself in `own_names` is an endpoint, and contains no bucket.
    pub fn under_own_names(&self, own_names: &[&str]) -> Vec<Self> {
        let host = format!("{}.{}", self.label, self.domain);
        if own_names.contains(&host.as_str()) {
            return Vec::new();
        }
        let is_own = |domain: &str| {
            let mut names = own_names.iter();
            domain.rsplit('.').next() == Some("localhost")
                || names.any(|name| name.strip_prefix("*.").unwrap_or(name) == domain)
        };
        host.match_indices('.')
            .map(|(at, _)| (&host[..at], &host[at + 1..]))
            .filter(|(label, domain)| is_own(domain) && BucketName::parse_addressed(label).is_ok())
            .map(|(label, domain)| Self {
                label: label.to_owned(),
                domain: domain.to_owned(),
            })
            .collect()
    }

    /// Builds the error for a request whose host names one of the caller's buckets, while its path names another or none.
    pub fn wrong_bucket(&self) -> S3Error {
        let advice = self.advice();
        S3Error::invalid_request(format!(
            "{advice} If this host is the endpoint itself, name it with --public-url."
        ))
    }

    /// Returns advice for an error message: configure the base domain, or switch the client to path style.
    pub fn advice(&self) -> String {
        let Self { label, domain } = self;
        format!(
            "The request was read in path style, because no --base-domain of the gateway matches its Host {label}.{domain}. \
             If {label} is the bucket, start the gateways with --base-domain {domain}, or set the client to path style."
        )
    }

    /// Appends advice about `--base-domain` to an error about the bucket. The gateway did not recognise the host, so it took the
    /// path's first segment as the bucket. The client may have meant that segment as part of the key.
    pub fn explain(&self, error: S3Error) -> S3Error {
        S3Error {
            message: format!("{} {}", error.message, self.advice()).into(),
            ..error
        }
    }

    /// Builds the error for a request that makes sense only if this unrecognised host contains the bucket's name. The message is
    /// advice about `--base-domain`. The code comes from `error`, and defaults to `InvalidRequest`.
    pub(super) fn refuse(&self, error: Option<S3Error>) -> S3Error {
        let error = error.unwrap_or_else(|| ErrorCode::InvalidRequest.into());
        S3Error {
            message: self.advice().into(),
            ..error
        }
    }
}

/// Builds the URL of `path` on the host that the client addressed. `is_secure` says whether the connection uses TLS.
///
/// `X-Forwarded-Proto` is honoured even if it does not come from a trusted proxy. Only the client sees the URL, so a false value
/// deceives nobody else.
pub fn address(is_secure: bool, headers: &HeaderMap, path: &str) -> String {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let proto = text("x-forwarded-proto").unwrap_or("").trim();
    let scheme = match is_secure || proto.eq_ignore_ascii_case("https") {
        true => "https",
        false => "http",
    };
    format!("{scheme}://{}{path}", text("host").unwrap_or(""))
}

/// Builds an object's URL in the style that the client used: with the bucket in the host or in the path. `key` must be
/// percent-encoded.
pub fn object_address(
    is_secure: bool,
    headers: &HeaderMap,
    base_domains: &[String],
    bucket: &BucketName,
    key: &str,
) -> String {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok());
    match host.and_then(|host| bucket_label(host, base_domains)) {
        Some(_) => address(is_secure, headers, &format!("/{key}")),
        None => address(is_secure, headers, &format!("/{bucket}/{key}")),
    }
}

/// The bucket whose website is requested: the part of the Host before a website domain, or else the whole host name.
///
/// # Errors
/// `InvalidBucketName`.
pub fn website_bucket(host: &str, domains: &[String]) -> Result<BucketName, S3Error> {
    let label = bucket_label(host, domains).or_else(|| name_of(host));
    BucketName::parse(&label.unwrap_or_default())
}

/// Returns whether a request that looks like ListBuckets has parameters of ListObjects. That suggests that the client put a
/// bucket into a host name that the gateway does not recognise.
pub(super) fn lists_objects(query: &Query) -> bool {
    let names = [
        "delimiter",
        "encoding-type",
        "list-type",
        "marker",
        "max-keys",
    ];
    names.iter().any(|name| query.has(name))
}

/// Returns whether a request that looks like CreateBucket has headers of an object upload. That suggests that the client put the
/// bucket into a host name that the gateway does not recognise, so that the key was mistaken for a bucket.
pub(super) fn is_upload(headers: &HeaderMap) -> bool {
    let has_document = headers
        .get(CONTENT_LENGTH)
        .is_some_and(|length| length != "0");
    headers.keys().any(|name| match name.as_str() {
        "content-disposition"
        | "content-encoding"
        | "if-none-match"
        | "x-amz-decoded-content-length"
        | "x-amz-storage-class" => true,
        "x-amz-sdk-checksum-algorithm" => !has_document,
        name => {
            name.starts_with("x-amz-meta-") || !has_document && name.starts_with("x-amz-checksum-")
        }
    })
}

/// The Host's name in lower case, without port and final period; `None` for an IPv6 address.
pub fn name_of(host: &str) -> Option<String> {
    if host.starts_with('[') {
        return None;
    }
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|b| b.is_ascii_digit()) => name,
        _ => host,
    };
    Some(name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase())
}

fn is_base_domain(name: &str, base_domains: &[String]) -> bool {
    base_domains
        .iter()
        .any(|base| name.eq_ignore_ascii_case(base))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_that_nothing_explains_may_begin_with_a_bucket() {
        let bases = ["s3.example.com".to_owned()];
        let found = |host: &str| UnknownHost::find(Some(host), &bases);
        for host in [
            "10.0.0.1:9000",
            "[::1]:9000",
            "localhost:9000",
            "ringfort",
            "s3.example.com",
            "S3.Example.com.:9000",
            "bkt.s3.example.com",
            "",
            ".",
            "a.",
        ] {
            assert_eq!(found(host), None, "{host}");
        }
        assert_eq!(UnknownHost::find(None, &bases), None);
        let unknown = found("Photos.store.lan:9000").unwrap();
        assert_eq!(
            (unknown.label.as_str(), unknown.domain.as_str()),
            ("photos", "store.lan")
        );
        assert!(unknown.advice().contains("--base-domain store.lan"));
    }

    #[test]
    fn only_a_name_of_the_gateway_can_follow_a_bucket() {
        let own = ["s3.test", "*.wild.test", "exact.wild.test", "files.s3.test"];
        for (host, buckets) in [
            ("photos.localhost:9000", &["photos"][..]),
            ("Photos.Store.localhost.", &["photos", "photos.store"]),
            ("photos.s3.test", &["photos"]),
            ("my.photos.s3.test", &["my.photos"]),
            ("photos.wild.test", &["photos"]),
            ("photos.exact.wild.test", &["photos", "photos.exact"]),
            ("exact.wild.test", &[]),
            ("files.s3.test:443", &[]),
            ("files.example.com", &[]),
            ("photos.notlocalhost", &[]),
            ("photos.localhost.example.com", &[]),
            ("s3.localhost", &[]),
        ] {
            let found = UnknownHost::find(Some(host), &[]).unwrap();
            let readings = found.under_own_names(&own);
            let labels = Vec::from_iter(readings.iter().map(|it| it.label.as_str()));
            assert_eq!(labels, buckets, "{host}");
        }
    }

    #[test]
    fn the_address_is_what_the_client_addressed() {
        let mut headers = HeaderMap::new();
        headers.insert("host", "bkt.s3.test:9000".parse().unwrap());
        assert_eq!(
            address(false, &headers, "/a%20b"),
            "http://bkt.s3.test:9000/a%20b"
        );
        assert_eq!(address(true, &headers, "/b"), "https://bkt.s3.test:9000/b");
        headers.insert("x-forwarded-proto", "HTTPS".parse().unwrap());
        let secure = "https://bkt.s3.test:9000/b/k";
        assert_eq!(address(false, &headers, "/b/k"), secure);
        headers.insert("x-forwarded-proto", "javascript".parse().unwrap());
        let bucket = BucketName::parse("bkt").unwrap();
        let object = |bases: &[String]| object_address(false, &headers, bases, &bucket, "k");
        assert_eq!(object(&[]), "http://bkt.s3.test:9000/bkt/k");
        assert_eq!(object(&["s3.test".to_owned()]), "http://bkt.s3.test:9000/k");
    }
    #[test]
    fn a_website_has_the_name_of_its_bucket() {
        let domains = ["web.test".to_owned()];
        let bucket = |host: &str| {
            website_bucket(host, &domains)
                .map(|name| name.to_string())
                .ok()
        };
        assert_eq!(bucket("docs.web.test:80").as_deref(), Some("docs"));
        assert_eq!(
            bucket("www.example.net").as_deref(),
            Some("www.example.net")
        );
        assert_eq!(bucket("127.0.0.1:80"), None);
        assert_eq!(bucket(""), None);
    }
}
