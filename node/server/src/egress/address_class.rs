//! Classifies addresses outside the public internet: special-purpose addresses (RFC 6890 and its updates) and the
//! metadata services of clouds.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::LazyLock;

use ipnet::{IpNet, Ipv6Net};

/// A network outside the public internet.
#[derive(Debug)]
pub(super) struct AddressClass {
    pub(super) net: IpNet,
    /// Describes an address of the network, with an article.
    pub(super) what: &'static str,
    pub(super) allow_by: AllowBy,
}

/// Which entry of `egress.allow` allows an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AllowBy {
    /// A network or a name that matches.
    AnyRule,
    /// Only an entry with exactly this address. These addresses often hand out credentials, and wider entries do not
    /// mean them.
    ExactAddress,
}

const METADATA: &str = "a cloud metadata address";
const LINK_METADATA: &str = "a link-local address (cloud metadata)";
const PRIVATE: &str = "a private address";
const LOOPBACK: &str = "a loopback address";
const MULTICAST: &str = "a multicast address";
const UNSPECIFIED: &str = "an unspecified address";
const DOCUMENTATION: &str = "a documentation address";
const BENCHMARK: &str = "a benchmark address";
const RESERVED: &str = "a reserved address";

/// The first matching network counts, so smaller networks come first.
const TABLE: [(&str, &str, AllowBy); 43] = [
    // Used by most clouds, and for the credentials of containers and pods.
    ("169.254.169.254/32", LINK_METADATA, AllowBy::ExactAddress),
    ("169.254.170.2/32", LINK_METADATA, AllowBy::ExactAddress),
    ("169.254.170.23/32", LINK_METADATA, AllowBy::ExactAddress),
    ("100.100.100.200/32", METADATA, AllowBy::ExactAddress),
    ("192.0.0.192/32", METADATA, AllowBy::ExactAddress),
    // A public address, but used for the services of the host (Azure).
    ("168.63.129.16/32", METADATA, AllowBy::ExactAddress),
    ("fd00:ec2::254/128", METADATA, AllowBy::ExactAddress),
    ("fd00:ec2::23/128", METADATA, AllowBy::ExactAddress),
    ("fd20:ce::254/128", METADATA, AllowBy::ExactAddress),
    ("fd00:42::42/128", METADATA, AllowBy::ExactAddress),
    // On Linux, a connection to 0.0.0.0 or :: goes to loopback.
    ("0.0.0.0/8", UNSPECIFIED, AllowBy::ExactAddress),
    ("::/128", UNSPECIFIED, AllowBy::ExactAddress),
    ("169.254.0.0/16", "a link-local address", AllowBy::ExactAddress),
    ("fe80::/10", "a link-local address", AllowBy::ExactAddress),
    ("224.0.0.0/4", MULTICAST, AllowBy::ExactAddress),
    ("ff00::/8", MULTICAST, AllowBy::ExactAddress),
    ("255.255.255.255/32", "the broadcast address", AllowBy::ExactAddress),
    ("127.0.0.0/8", LOOPBACK, AllowBy::AnyRule),
    ("::1/128", LOOPBACK, AllowBy::AnyRule),
    ("10.0.0.0/8", PRIVATE, AllowBy::AnyRule),
    ("172.16.0.0/12", PRIVATE, AllowBy::AnyRule),
    ("192.168.0.0/16", PRIVATE, AllowBy::AnyRule),
    ("fc00::/7", PRIVATE, AllowBy::AnyRule),
    ("fec0::/10", PRIVATE, AllowBy::AnyRule),
    ("100.64.0.0/10", "a shared address (carrier-grade NAT)", AllowBy::AnyRule),
    ("192.0.0.0/24", RESERVED, AllowBy::AnyRule),
    ("192.88.99.0/24", RESERVED, AllowBy::AnyRule),
    ("192.0.2.0/24", DOCUMENTATION, AllowBy::AnyRule),
    ("198.51.100.0/24", DOCUMENTATION, AllowBy::AnyRule),
    ("203.0.113.0/24", DOCUMENTATION, AllowBy::AnyRule),
    ("2001:db8::/32", DOCUMENTATION, AllowBy::AnyRule),
    ("3fff::/20", DOCUMENTATION, AllowBy::AnyRule),
    ("198.18.0.0/15", BENCHMARK, AllowBy::AnyRule),
    ("2001:2::/48", BENCHMARK, AllowBy::AnyRule),
    ("240.0.0.0/4", RESERVED, AllowBy::AnyRule),
    // The position of the IPv4 address depends on the network, so it cannot be checked.
    ("64:ff9b:1::/48", "an address of a local translator (NAT64)", AllowBy::AnyRule),
    ("2001::/23", RESERVED, AllowBy::AnyRule),
    // Addresses outside 2000::/3 are not assigned: below it, and above it.
    ("::/3", RESERVED, AllowBy::AnyRule),
    ("4000::/2", RESERVED, AllowBy::AnyRule),
    ("8000::/2", RESERVED, AllowBy::AnyRule),
    ("c000::/3", RESERVED, AllowBy::AnyRule),
    ("e000::/4", RESERVED, AllowBy::AnyRule),
    ("f000::/4", RESERVED, AllowBy::AnyRule),
];

static CLASSES: LazyLock<Vec<AddressClass>> = LazyLock::new(|| {
    let class = |(net, what, allow_by): (&str, _, _)| AddressClass {
        net: net.parse().expect("the built-in networks are valid"),
        what,
        allow_by,
    };
    TABLE.into_iter().map(class).collect()
});

/// Returns the class of an address. `None` if it is a public internet address.
pub(super) fn classify(ip: IpAddr) -> Option<&'static AddressClass> {
    CLASSES.iter().find(|class| class.net.contains(&ip))
}

/// Returns the IPv4 addresses that an IPv6 address contains. Packets are forwarded to them. Empty for all other
/// addresses.
pub(super) fn embedded_ipv4(ip: IpAddr) -> Vec<std::net::Ipv4Addr> {
    let IpAddr::V6(v6) = ip else { return Vec::new() };
    let segments = v6.segments();
    let at = |n: usize| std::net::Ipv4Addr::from((u32::from(segments[n]) << 16) | u32::from(segments[n + 1]));
    if v6.is_unspecified() || v6.is_loopback() {
        Vec::new()
    } else if LAST_32.iter().any(|net| net.contains(&v6)) {
        vec![at(6)]
    } else if SIX_TO_FOUR.contains(&v6) {
        vec![at(1)]
    } else if TEREDO.contains(&v6) {
        // The server, and the client with inverted bits (RFC 4380 §4).
        vec![at(2), std::net::Ipv4Addr::from(!u32::from(at(6)))]
    } else {
        Vec::new()
    }
}

/// IPv4-compatible, -mapped (RFC 4291), -translated (RFC 7915) and NAT64 (RFC 6052): the address in the last 32 bits.
const LAST_32: [Ipv6Net; 4] = [
    Ipv6Net::new_assert(Ipv6Addr::UNSPECIFIED, 96),
    Ipv6Net::new_assert(Ipv6Addr::new(0, 0, 0, 0, 0, 0xffff, 0, 0), 96),
    Ipv6Net::new_assert(Ipv6Addr::new(0, 0, 0, 0, 0xffff, 0, 0, 0), 96),
    Ipv6Net::new_assert(Ipv6Addr::new(0x64, 0xff9b, 0, 0, 0, 0, 0, 0), 96),
];
/// 6to4 (RFC 3056): the address follows the prefix.
const SIX_TO_FOUR: Ipv6Net = Ipv6Net::new_assert(Ipv6Addr::new(0x2002, 0, 0, 0, 0, 0, 0, 0), 16);
/// Teredo (RFC 4380).
const TEREDO: Ipv6Net = Ipv6Net::new_assert(Ipv6Addr::new(0x2001, 0, 0, 0, 0, 0, 0, 0), 32);

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn every_address_outside_the_public_internet_has_a_class() {
        for (address, what) in [
            ("127.9.9.9", LOOPBACK),
            ("172.31.255.255", PRIVATE),
            ("100.127.0.1", "a shared address (carrier-grade NAT)"),
            ("100.100.100.200", METADATA),
            ("169.254.169.254", LINK_METADATA),
            ("169.254.1.1", "a link-local address"),
            ("0.1.2.3", UNSPECIFIED),
            ("239.1.1.1", MULTICAST),
            ("255.255.255.255", "the broadcast address"),
            ("255.255.255.254", RESERVED),
            ("198.19.255.255", BENCHMARK),
            ("::", UNSPECIFIED),
            ("::1", LOOPBACK),
            ("fd00:ec2::254", METADATA),
            ("fdff::1", PRIVATE),
            ("febf::1", "a link-local address"),
            ("64:ff9b:1::a00:1", "an address of a local translator (NAT64)"),
            ("2001:1ff::1", RESERVED),
            ("2001:db8::1", DOCUMENTATION),
            ("100::1", RESERVED),
            ("5f00::1", RESERVED),
            ("9000::1", RESERVED),
            ("d000::1", RESERVED),
            ("e000::1", RESERVED),
            ("f800::1", RESERVED),
        ] {
            assert_eq!(classify(ip(address)).map(|class| class.what), Some(what), "{address}");
        }
    }

    #[test]
    fn public_addresses_next_to_reserved_networks_have_no_class() {
        for address in [
            "1.1.1.1",
            "9.255.255.255",
            "11.0.0.0",
            "100.63.255.255",
            "100.128.0.0",
            "126.255.255.255",
            "128.0.0.0",
            "169.253.255.255",
            "169.255.0.0",
            "172.15.255.255",
            "172.32.0.0",
            "192.167.255.255",
            "192.169.0.0",
            "198.17.255.255",
            "198.20.0.0",
            "223.255.255.255",
            "2606:4700::1111",
            "2001:200::1",
            "3ffe::1",
        ] {
            assert!(classify(ip(address)).is_none(), "{address}");
        }
    }

    #[test]
    fn embedded_ipv4_addresses_are_found() {
        for (outer, inner) in [
            ("::ffff:10.0.0.1", vec!["10.0.0.1"]),
            ("::ffff:0:10.0.0.1", vec!["10.0.0.1"]),
            ("::10.0.0.1", vec!["10.0.0.1"]),
            ("64:ff9b::7f00:1", vec!["127.0.0.1"]),
            ("2002:a9fe:a9fe::1", vec!["169.254.169.254"]),
            ("2001:0:4136:e378:8000:63bf:f5ff:fffe", vec!["65.54.227.120", "10.0.0.1"]),
            ("::1", vec![]),
            ("::", vec![]),
            ("10.0.0.1", vec![]),
            ("2606:4700::1111", vec![]),
        ] {
            let found: Vec<String> = embedded_ipv4(ip(outer)).iter().map(ToString::to_string).collect();
            assert_eq!(found, inner, "{outer}");
        }
    }
}
