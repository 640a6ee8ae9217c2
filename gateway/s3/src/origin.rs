//! Determines the client's address and whether it used TLS, for policies and the audit log.
//!
//! Anybody can write forwarding headers, so they count only if a trusted proxy sent them. Each proxy appends the address of its
//! caller. The list is therefore read backwards, and the first address that is not a trusted proxy is the client.

use crate::error::S3Error;
use http::HeaderMap;
pub use ringfort_policy::Network;
use std::net::{IpAddr, SocketAddr};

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
    /// The client's address, or `None` if a trusted proxy reported no valid address for it.
    pub address: Option<IpAddr>,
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
        let is_trusted =
            |address: &IpAddr| trusted.iter().any(|network| network.contains(*address));
        let Some(proxy) = own.address.filter(is_trusted) else {
            return Ok(own);
        };

        let told = [
            read_x_forwarded(proxy, headers, is_trusted),
            read_forwarded(proxy, headers, is_trusted),
        ];
        let mut clients = told.iter().filter_map(|told| told.client);
        let address = clients.next().unwrap_or(own.address);
        if clients.next().is_some_and(|other| other != address) {
            return Err(S3Error::invalid_request(
                "X-Forwarded-For and Forwarded name different clients. The proxy must remove the one that it does not write.",
            ));
        }

        let schemes = told.iter().filter_map(|told| told.is_secure);
        let is_secure = schemes.reduce(|a, b| a && b).unwrap_or(own.is_secure);
        let is_direct = told
            .iter()
            .all(|told| told.client.is_none() && told.is_secure.is_none());
        let tls_version = own.tls_version.filter(|_| is_direct);
        Ok(Self {
            address,
            is_secure,
            tls_version,
        })
    }

    /// Returns the connection's peer as the origin, ignoring forwarding headers.
    pub fn without_headers(peer: Peer) -> Self {
        Self {
            address: peer.address.map(|address| address.ip().to_canonical()),
            is_secure: peer.tls_version.is_some(),
            tls_version: peer.tls_version,
        }
    }
}

/// Returns whether the request has a header that proxies add. Anybody can send those, so permissions must not depend on the
/// result.
#[must_use]
pub fn is_forwarded(headers: &HeaderMap) -> bool {
    let names = [
        "forwarded",
        "via",
        "x-forwarded-for",
        "x-forwarded-host",
        "x-forwarded-proto",
        "x-real-ip",
    ];
    headers.keys().any(|name| names.contains(&name.as_str()))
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
    Forwarded {
        client: client_among(proxy, &hops, is_trusted).map(|client_index| hops[client_index]),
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
        let parameter = |wanted: &str| {
            let mut pairs = split(hop.as_bytes(), b';').filter_map(|pair| pair.split_once('='));
            let found = pairs.find(|(name, _)| name.trim().eq_ignore_ascii_case(wanted));
            found.map(|(_, value)| value.trim().trim_matches('"'))
        };
        names_client |= parameter("for").is_some();
        hops.push(parameter("for").and_then(read_address));
        schemes.push(parameter("proto").map(|scheme| scheme.eq_ignore_ascii_case("https")));
    }

    let client_index = client_among(proxy, &hops, is_trusted);
    // The `for` parameter of `Forwarded` is optional. If no hop has it, let `X-Forwarded-For` name the client.
    let defers = !names_client && values(headers, "x-forwarded-for").next().is_some();
    Forwarded {
        client: client_index
            .filter(|_| !defers)
            .map(|client_index| hops[client_index]),
        is_secure: client_index.and_then(|client_index| schemes[client_index]),
    }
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
#[path = "origin_tests.rs"]
mod tests;
