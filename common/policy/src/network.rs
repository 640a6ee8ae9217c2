//! Ranges of IP addresses, for policy conditions and trusted proxies.

use ipnet::IpNet;
use std::net::IpAddr;
use std::str::FromStr;

/// A CIDR range such as `10.0.0.0/8` or `2001:db8::/32`, or a single address.
#[derive(Clone, Copy, PartialEq, Eq, derive_more::Display, derive_more::Debug)]
#[debug("{_0}")]
pub struct Network(pub(crate) IpNet);

impl Network {
    /// Whether the range contains the address. An IPv4 address that is mapped into IPv6 counts as IPv4.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }
}

impl FromStr for Network {
    type Err = String;

    /// Parses the prefix length itself: stored policies may spell it in ways that `ipnet` refuses, such as `/008`.
    fn from_str(text: &str) -> Result<Self, String> {
        let parse = || match text.split_once('/') {
            Some((address, bits)) => IpNet::new(address.parse().ok()?, bits.parse().ok()?).ok(),
            None => text.parse::<IpAddr>().ok().map(IpNet::from),
        };
        parse().map(Self).ok_or_else(|| {
            format!(
                "`{text}` is not an address or network: give 10.1.2.3, 10.0.0.0/8 or 2001:db8::/32"
            )
        })
    }
}
