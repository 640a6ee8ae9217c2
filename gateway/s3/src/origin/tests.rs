//! Tests of which proxies are trusted, and how their forwarding headers are read.

use super::*;
use crate::error::ErrorCode;
use http::header::{HeaderName, HeaderValue};

const PROXY: &str = "10.0.0.1";

fn of(peer: &str, is_tls: bool, headers: &[(&str, &str)]) -> Result<Origin, S3Error> {
    let mut map = HeaderMap::new();
    for (name, value) in headers {
        let name: HeaderName = name.parse().unwrap();
        map.append(name, HeaderValue::from_bytes(value.as_bytes()).unwrap());
    }
    let trusted = ["10.0.0.0/8", "fd00::/16"].map(|text| text.parse().unwrap());
    let address = Some(SocketAddr::new(peer.parse().unwrap(), 4711));
    let tls_version = is_tls.then_some("1.3");
    Origin::of(
        Peer {
            address,
            tls_version,
        },
        &map,
        &trusted,
    )
}

/// Returns the client address that the gateway derives when a trusted proxy sends these headers, or `unknown`.
fn client(headers: &[(&str, &str)]) -> String {
    let address = of(PROXY, false, headers).unwrap().address;
    address.map_or_else(|| "unknown".to_owned(), |address| address.to_string())
}

#[test]
fn only_a_trusted_proxy_is_believed() {
    let headers = [
        ("x-forwarded-for", "203.0.113.7"),
        ("x-forwarded-proto", "https"),
    ];
    let own = of("198.51.100.1", false, &headers).unwrap();
    assert_eq!(own.address, Some("198.51.100.1".parse().unwrap()));
    assert!(!own.is_secure);
    // A dual-stack listener reports IPv4 peers as IPv4-mapped IPv6 addresses.
    for proxy in [PROXY, "::ffff:10.0.0.1", "fd00::1"] {
        let told = of(proxy, false, &headers).unwrap();
        assert_eq!(
            told.address,
            Some("203.0.113.7".parse().unwrap()),
            "{proxy}"
        );
        assert!(told.is_secure);
    }
}

#[test]
fn the_client_is_the_last_address_that_is_no_trusted_proxys() {
    let client = |list| client(&[("x-forwarded-for", list)]);
    assert_eq!(client("203.0.113.7"), "203.0.113.7");
    // Entries before the last untrusted address are ignored, because the client may have forged them.
    assert_eq!(client("10.9.9.9, 203.0.113.7"), "203.0.113.7");
    assert_eq!(client("192.0.2.1, 203.0.113.7, 10.0.0.2"), "203.0.113.7");
    assert_eq!(client("10.0.0.9, 10.0.0.2"), "10.0.0.9");
    assert_eq!(client("203.0.113.7:1234, 10.0.0.2"), "203.0.113.7");
    assert_eq!(client("[2001:db8::1]:1234"), "2001:db8::1");
    assert_eq!(client("2001:db8::1"), "2001:db8::1");
    // An invalid address must not fall back to the proxy's address, which a policy might allow.
    assert_eq!(client("192.0.2.1, nobody"), "unknown");
    assert_eq!(client(""), PROXY);
}

#[test]
fn a_list_in_several_lines_is_one() {
    let lines = [
        ("x-forwarded-for", "192.0.2.1"),
        ("x-forwarded-for", "203.0.113.7"),
    ];
    assert_eq!(client(&lines), "203.0.113.7");
}

#[test]
fn the_standard_header_says_the_same() {
    let client = |list| client(&[("forwarded", list)]);
    assert_eq!(
        client("for=203.0.113.7;proto=https;by=10.0.0.1"),
        "203.0.113.7"
    );
    assert_eq!(client("For=\"[2001:db8::1]:4711\""), "2001:db8::1");
    assert_eq!(
        client("for=192.0.2.1, for=203.0.113.7, for=10.0.0.2"),
        "203.0.113.7"
    );
    assert_eq!(
        client("by=\"a,b;for=192.0.2.1\";for=203.0.113.7"),
        "203.0.113.7"
    );
    assert_eq!(client("for=192.0.2.1, for=_hidden"), "unknown");
}

#[test]
fn who_came_by_tls_is_told_by_the_proxy_or_else_by_the_connection() {
    fn is_secure(is_tls: bool, headers: &[(&str, &str)]) -> bool {
        of(PROXY, is_tls, headers).unwrap().is_secure
    }
    assert!(is_secure(true, &[]) && !is_secure(false, &[]));
    assert!(is_secure(false, &[("x-forwarded-proto", "HTTPS")]));
    assert!(!is_secure(true, &[("x-forwarded-proto", "http")]));
    assert!(!is_secure(false, &[("x-forwarded-proto", "https, http")]));
    let proxies = "for=203.0.113.7;proto=https, for=10.0.0.2;proto=http";
    assert!(is_secure(false, &[("forwarded", proxies)]));
    let spoofed = "for=10.0.0.3;proto=https, for=203.0.113.7;proto=http";
    assert!(!is_secure(false, &[("forwarded", spoofed)]));
}

#[test]
fn headers_that_name_different_clients_are_refused() {
    let both = |one, other| {
        of(
            PROXY,
            false,
            &[("x-forwarded-for", one), ("forwarded", other)],
        )
    };
    assert!(
        both("203.0.113.7", "for=203.0.113.7;proto=https")
            .unwrap()
            .is_secure
    );
    let refused = both("203.0.113.7", "for=10.0.0.9").unwrap_err();
    assert_eq!(refused.code, ErrorCode::InvalidRequest);
    // `X-Forwarded-Proto` names no client, so it cannot contradict `Forwarded`.
    let scheme = [
        ("x-forwarded-proto", "https"),
        ("forwarded", "for=203.0.113.7"),
    ];
    assert!(of(PROXY, false, &scheme).unwrap().is_secure);
}

#[test]
fn a_network_has_the_addresses_that_begin_like_it() {
    let contains = |network: &str, address: &str| {
        let network: Network = network.parse().unwrap();
        network.contains(address.parse().unwrap())
    };
    assert!(contains("10.1.2.3", "10.1.2.3") && !contains("10.1.2.3", "10.1.2.4"));
    assert!(contains("10.0.0.0/9", "10.127.0.1") && !contains("10.0.0.0/9", "10.128.0.1"));
    assert!(contains("0.0.0.0/0", "203.0.113.7") && !contains("0.0.0.0/0", "::1"));
    assert!(contains("::/0", "2001:db8::1") && contains("2001:db8::/32", "2001:db8:ffff::1"));
    assert!(!contains("2001:db8::/32", "2001:db9::1"));
    for bad in [
        "",
        "10.0.0.0/33",
        "10.0.0.0/",
        "10.0.0/8",
        "localhost",
        "::/129",
        "10.0.0.0/-1",
    ] {
        assert!(
            bad.parse::<Network>().unwrap_err().contains("10.0.0.0/8"),
            "{bad}"
        );
    }
}

#[test]
fn forwarded_may_leave_the_client_to_the_other_header() {
    let headers = [
        ("forwarded", "proto=https"),
        ("x-forwarded-for", "203.0.113.7"),
    ];
    assert_eq!(client(&headers), "203.0.113.7");
    assert!(of(PROXY, false, &headers).unwrap().is_secure);
    assert_eq!(client(&headers[..1]), "unknown");
}

#[test]
fn a_proxys_tls_version_is_not_the_clients() {
    let headers = [("x-forwarded-for", "203.0.113.7")];
    let version = |peer| of(peer, true, &headers).unwrap().tls_version;
    assert_eq!(
        (version(PROXY), version("198.51.100.1")),
        (None, Some("1.3"))
    );
}

const STRANGER: &str = "198.51.100.1";

#[test]
fn any_proxys_header_from_an_untrusted_peer_makes_the_address_unknown() {
    let direct = of(STRANGER, false, &[("user-agent", "curl")]).unwrap();
    assert!(direct.unknown_keys().is_empty());
    let others = [
        "forwarded",
        "via",
        "x-forwarded-for",
        "x-forwarded-proto",
        "x-forwarded-port",
    ];
    for name in others.into_iter().chain(CALLER_HEADERS) {
        for value in ["203.0.113.7", STRANGER, ""] {
            let origin = of(STRANGER, false, &[(name, value)]).unwrap();
            assert_eq!(origin.unknown_keys(), ["aws:sourceip"], "{name}: {value}");
            // Otherwise a header would hide a client from the log, and from the limit on failed sign-ins.
            assert_eq!(origin.address, direct.address);
        }
    }
}

#[test]
fn a_trusted_proxy_must_name_the_client_itself() {
    const FOR: &str = "x-forwarded-for";
    let is_unknown =
        |headers: &[(&str, &str)]| of(PROXY, false, headers).unwrap().is_address_unknown;
    for headers in [
        &[][..],
        &[(FOR, "203.0.113.7")],
        &[(FOR, "203.0.113.7, 10.0.0.7"), ("x-real-ip", "10.0.0.7")],
        &[
            (FOR, "203.0.113.7"),
            ("x-real-ip", "203.0.113.7"),
            ("via", "1.1 Caddy"),
        ],
        &[(FOR, "10.0.0.8, 10.0.0.7")],
        &[
            (FOR, "203.0.113.7"),
            ("forwarded", "proto=http, proto=http"),
        ],
        &[("forwarded", "for=203.0.113.7, for=10.0.0.7")],
    ] {
        assert!(!is_unknown(headers), "{headers:?}");
    }
    for headers in [
        // No usable address.
        &[(FOR, "unknown")][..],
        &[(FOR, "")],
        &[("forwarded", "for=_hidden")],
        &[("x-forwarded-proto", "https")],
        &[("x-real-ip", "203.0.113.7")],
        // An untrusted proxy stands before the trusted one.
        &[(FOR, "203.0.113.7, 192.168.0.1")],
        &[("forwarded", "for=203.0.113.7, for=192.168.0.1")],
        &[(FOR, "192.168.0.1"), ("cf-connecting-ip", "203.0.113.7")],
    ] {
        assert!(is_unknown(headers), "{headers:?}");
    }
}

#[test]
fn tls_to_an_untrusted_proxy_counts_unless_it_reports_plain_http() {
    for (is_tls, header, is_unknown) in [
        (true, ("via", "1.1 office"), false),
        (true, ("x-forwarded-proto", "https"), false),
        (true, ("x-forwarded-proto", "http"), true),
        (true, ("forwarded", "for=203.0.113.7;proto=http"), true),
        (false, ("x-forwarded-proto", "https"), false),
    ] {
        let origin = of(STRANGER, is_tls, &[header]).unwrap();
        let is_listed = origin.unknown_keys().contains(&"aws:securetransport");
        assert_eq!(
            (origin.is_secure, is_listed),
            (is_tls, is_unknown),
            "{header:?}"
        );
    }
}
