//! Determines the client's address and whether it used TLS, for policies and the audit log.
//!
//! Anybody can write forwarding headers, so they count only if a trusted proxy sent them. Each proxy appends the address of its
//! caller. The list is therefore read backwards, and the first address that is not a trusted proxy is the client.
//!
//! If the headers show that this address is only another proxy's, policies must not take it for the client's. It is then unknown
//! to them, which never allows more than any address would. Logs and limits keep the last address that is certain.

use crate::error::S3Error;
use http::HeaderMap;
pub use ringfort_policy::Network;
use std::net::{IpAddr, SocketAddr};

/// Headers in which some proxies name their caller. They are never believed: other proxies pass on what a client writes there.
const CALLER_HEADERS: [&str; 11] = [
    "cf-connecting-ip",
    "client-ip",
    "fastly-client-ip",
    "fly-client-ip",
    "true-client-ip",
    "x-azure-clientip",
    "x-client-ip",
    "x-cluster-client-ip",
    "x-envoy-external-address",
    "x-original-forwarded-for",
    "x-real-ip",
];

/// The other end of a connection.
#[derive(Clone, Copy, Debug, Default)]
pub struct Peer {
    /// The peer's address, or `None` if the connection was not accepted by a network listener.
    pub address: Option<SocketAddr>,
    /// The connection's TLS version, `1.2` or `1.3`, or `None` if it does not use TLS.
    pub tls_version: Option<&'static str>,
}

/// Where a request comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    /// The address of the client or of an untrusted proxy, or `None` if a trusted proxy reported no valid address for it.
    pub address: Option<IpAddr>,
    /// Whether the request was forwarded, and no trusted proxy vouches that `address` is the client's own.
    pub is_address_unknown: bool,
    /// Whether TLS reaches only to an untrusted proxy, which says that its client used none.
    pub is_tls_unknown: bool,
    /// Whether the client speaks TLS, with this server or with a trusted proxy.
    pub is_secure: bool,
    /// The TLS version that the client used. It is `None` without TLS, and for a forwarded request, because proxies do not report
    /// it.
    pub tls_version: Option<&'static str>,
}

/// What one kind of forwarding header reports about the client.
struct Forwarded {
    /// The client's address. `None` if the header names no client. `Some(None)` if it gives no valid IP address, as in
    /// `for=unknown`.
    client: Option<Option<IpAddr>>,
    /// Whether the header has hops before that client, which is therefore a proxy itself.
    has_earlier_hops: bool,
    is_secure: Option<bool>,
}

impl Origin {
    /// Determines a request's origin. Forwarding headers count only if `peer` is in a `trusted` network.
    ///
    /// # Errors
    /// `InvalidRequest` if `X-Forwarded-For` and `Forwarded` name different clients. A proxy may set just one of these headers
    /// and pass on a forged value in the other, and the gateway cannot tell which one is genuine.
    pub fn of(peer: Peer, headers: &HeaderMap, trusted: &[Network]) -> Result<Self, S3Error> {
        let own = Self::without_headers(peer);
        if !is_forwarded(headers) {
            return Ok(own);
        }

        let is_trusted =
            |address: &IpAddr| trusted.iter().any(|network| network.contains(*address));
        let mut origin = match own.address.filter(is_trusted) {
            Some(proxy) => own.behind(proxy, headers, is_trusted)?,
            None => Self::unverified(peer),
        };
        origin.is_tls_unknown =
            origin.is_address_unknown && origin.is_secure && reports_plain_http(headers);
        Ok(origin)
    }

    /// Returns the origin of a request whose forwarding headers cannot be believed.
    pub fn unverified(peer: Peer) -> Self {
        Self {
            is_address_unknown: true,
            ..Self::without_headers(peer)
        }
    }

    /// The condition keys whose values policies cannot know, in lower case.
    pub const fn unknown_keys(&self) -> &'static [&'static str] {
        match (self.is_address_unknown, self.is_tls_unknown) {
            (false, _) => &[],
            (true, false) => &["aws:sourceip"],
            (true, true) => &["aws:sourceip", "aws:securetransport", "s3:tlsversion"],
        }
    }

    /// Returns the origin that a trusted proxy reports. `self` describes the connection to that proxy.
    fn behind(
        self,
        proxy: IpAddr,
        headers: &HeaderMap,
        is_trusted: impl Fn(&IpAddr) -> bool + Copy,
    ) -> Result<Self, S3Error> {
        let told = [
            read_x_forwarded(proxy, headers, is_trusted),
            read_forwarded(proxy, headers, is_trusted),
        ];
        let mut clients = told.iter().filter_map(|told| told.client);
        let reported = clients.next();
        let address = reported.unwrap_or(self.address);
        if clients.next().is_some_and(|other| other != address) {
            return Err(S3Error::invalid_request(
                "X-Forwarded-For and Forwarded name different clients. The proxy must remove the one that it does not write.",
            ));
        }

        let callers = CALLER_HEADERS.iter().flat_map(|name| values(headers, name));
        let names_another = callers
            .map(read_address)
            .any(|caller| caller != address && !caller.as_ref().is_some_and(is_trusted));
        let is_relayed = names_another || told.iter().any(|told| told.has_earlier_hops);

        let schemes = told.iter().filter_map(|told| told.is_secure);
        let is_secure = schemes.reduce(|a, b| a && b).unwrap_or(self.is_secure);
        let is_direct = told
            .iter()
            .all(|told| told.client.is_none() && told.is_secure.is_none());
        let tls_version = self.tls_version.filter(|_| is_direct);
        Ok(Self {
            address,
            is_address_unknown: is_relayed || reported.flatten().is_none(),
            is_tls_unknown: false,
            is_secure,
            tls_version,
        })
    }

    /// Returns the connection's peer as the origin, ignoring forwarding headers.
    fn without_headers(peer: Peer) -> Self {
        Self {
            address: peer.address.map(|address| address.ip().to_canonical()),
            is_secure: peer.tls_version.is_some(),
            tls_version: peer.tls_version,
            ..Self::default()
        }
    }
}

/// Returns whether the request has a header that proxies add. Anybody can send those, so the result must never add a permission.
pub fn is_forwarded(headers: &HeaderMap) -> bool {
    headers.keys().any(|name| is_from_proxy(name.as_str()))
}

/// Returns whether proxies add the header with this lower-case name.
pub fn is_from_proxy(name: &str) -> bool {
    matches!(
        name,
        "cdn-loop" | "cloudfront-viewer-address" | "forwarded" | "forwarded-for" | "via"
    ) || name.starts_with("x-forwarded")
        || CALLER_HEADERS.contains(&name)
}

/// Returns whether any proxy, trusted or not, says that its caller used no TLS.
fn reports_plain_http(headers: &HeaderMap) -> bool {
    let standard = values(headers, "forwarded").filter_map(|hop| parameter(hop, "proto"));
    let mut schemes = values(headers, "x-forwarded-proto").chain(standard);
    schemes.any(|scheme| !scheme.eq_ignore_ascii_case("https"))
}

/// Reads `X-Forwarded-For: client, proxy` and `X-Forwarded-Proto: https`.
///
/// Each proxy appends an address to the first header, but few append a scheme to the second. So it is unknown which scheme is the
/// client's. The request counts as secure only if every scheme is `https`.
fn read_x_forwarded(
    proxy: IpAddr,
    headers: &HeaderMap,
    is_trusted: impl Fn(&IpAddr) -> bool,
) -> Forwarded {
    let hops: Vec<Option<IpAddr>> = values(headers, "x-forwarded-for")
        .map(read_address)
        .collect();
    let schemes = values(headers, "x-forwarded-proto");
    let schemes = schemes.map(|scheme| scheme.eq_ignore_ascii_case("https"));
    let client_index = client_among(proxy, &hops, is_trusted);
    Forwarded {
        client: client_index.map(|client_index| hops[client_index]),
        has_earlier_hops: client_index > Some(0),
        is_secure: schemes.reduce(|a, b| a && b),
    }
}

/// Reads the standard header, such as `Forwarded: for=client;proto=https, for="[2001:db8::1]:4711"` (RFC 7239).
fn read_forwarded(
    proxy: IpAddr,
    headers: &HeaderMap,
    is_trusted: impl Fn(&IpAddr) -> bool,
) -> Forwarded {
    let mut hops = Vec::new();
    let mut schemes = Vec::new();
    let mut names_client = false;

    for hop in values(headers, "forwarded") {
        names_client |= parameter(hop, "for").is_some();
        hops.push(parameter(hop, "for").and_then(read_address));
        schemes.push(parameter(hop, "proto").map(|scheme| scheme.eq_ignore_ascii_case("https")));
    }

    let client_index = client_among(proxy, &hops, is_trusted);
    // The `for` parameter of `Forwarded` is optional. If no hop has it, let `X-Forwarded-For` name the client.
    let defers = !names_client && values(headers, "x-forwarded-for").next().is_some();
    Forwarded {
        client: client_index
            .filter(|_| !defers)
            .map(|client_index| hops[client_index]),
        has_earlier_hops: !defers && client_index > Some(0),
        is_secure: client_index.and_then(|client_index| schemes[client_index]),
    }
}

/// The value of a parameter in one hop of `Forwarded`.
fn parameter<'a>(hop: &'a str, wanted: &str) -> Option<&'a str> {
    let mut pairs = split(hop.as_bytes(), b';').filter_map(|pair| pair.split_once('='));
    let found = pairs.find(|(name, _)| name.trim().eq_ignore_ascii_case(wanted));
    found.map(|(_, value)| value.trim().trim_matches('"'))
}

/// Returns the index of the client in `hops`: the last hop that is not a trusted proxy. If all hops are trusted, the first is the
/// client.
fn client_among(
    proxy: IpAddr,
    hops: &[Option<IpAddr>],
    is_trusted: impl Fn(&IpAddr) -> bool,
) -> Option<usize> {
    let mut caller = Some(proxy);
    let mut client_index = None;
    for (at, hop) in hops.iter().enumerate().rev() {
        if !caller.as_ref().is_some_and(&is_trusted) {
            break;
        }
        caller = *hop;
        client_index = Some(at);
    }
    client_index
}

/// The elements of a header's list, which may be spread over several lines.
fn values<'a>(headers: &'a HeaderMap, name: &'static str) -> impl Iterator<Item = &'a str> {
    headers
        .get_all(name)
        .iter()
        .flat_map(|line| split(line.as_bytes(), b','))
        .map(str::trim)
        .filter(|value| !value.is_empty())
}

/// Splits `line` at each separator outside quotation marks.
///
/// The scan runs backwards, because a proxy appends to what the client wrote. That way, a stray quotation mark or an invalid byte
/// from the client cannot change how the proxy's part is read.
fn split(line: &[u8], separator: u8) -> impl Iterator<Item = &str> {
    let mut parts = Vec::new();
    let mut end = line.len();
    let mut is_quoted = false;
    for (at, byte) in line.iter().enumerate().rev() {
        if *byte == b'"' {
            is_quoted = !is_quoted || line[..at].ends_with(b"\\");
        } else if *byte == separator && !is_quoted {
            parts.push(&line[at + 1..end]);
            end = at;
        }
    }
    parts.push(&line[..end]);
    // Replace a part that is not UTF-8 with `?` instead of dropping it, so that it counts as a hop with an unknown address.
    parts
        .into_iter()
        .rev()
        .map(|part| std::str::from_utf8(part).unwrap_or("?"))
}

/// Parses an address as proxies write it: with or without a port, IPv6 with or without brackets.
fn read_address(text: &str) -> Option<IpAddr> {
    let bare = text
        .strip_prefix('[')
        .and_then(|text| text.strip_suffix(']'));
    let address = bare.unwrap_or(text).parse::<IpAddr>();
    let address = address.or_else(|_| text.parse().map(|address: SocketAddr| address.ip()));
    address.ok().map(|address| address.to_canonical())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
