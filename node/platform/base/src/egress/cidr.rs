//! Address blocks, and the distinction between public and other addresses. Pure.
//!
//! A name from an upstream (in a redirect or as a realm) may resolve to anything, so its addresses are checked before
//! connecting. Otherwise a registry could make this node query the cloud's metadata service, or a machine behind the
//! firewall.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use ipnet::{IpNet, Ipv4Net, Ipv6Net};

/// A CIDR block such as `10.0.0.0/8` or `fd00::/8`, or a single address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AddressBlock(IpNet);

/// The text is not a valid address block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("addresses are written 10.0.0.0/8, fd00::/8, or as a single address")]
pub struct BlockError;

impl AddressBlock {
    /// The networks of homes and companies, and this machine itself. They include the shared address space and the
    /// benchmarking range, which VPNs and carriers use. Link-local addresses are not among them.
    pub const PRIVATE: [Self; 8] = [
        v4([10, 0, 0, 0], 8),
        v4([172, 16, 0, 0], 12),
        v4([192, 168, 0, 0], 16),
        v4([100, 64, 0, 0], 10),
        v4([198, 18, 0, 0], 15),
        v4([127, 0, 0, 0], 8),
        v6([0xfc00, 0, 0, 0, 0, 0, 0, 0], 7),
        v6([0, 0, 0, 0, 0, 0, 0, 1], 128),
    ];

    /// Whether the block contains the address. An IPv4 address that is mapped into IPv6 counts as IPv4.
    #[must_use]
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }

    fn is_one(&self) -> bool {
        self.0.prefix_len() == self.0.max_prefix_len()
    }
}

const fn v4(address: [u8; 4], bits: u8) -> AddressBlock {
    let [a, b, c, d] = address;
    AddressBlock(IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(a, b, c, d), bits)))
}

const fn v6(address: [u16; 8], bits: u8) -> AddressBlock {
    let [a, b, c, d, e, f, g, h] = address;
    AddressBlock(IpNet::V6(Ipv6Net::new_assert(Ipv6Addr::new(a, b, c, d, e, f, g, h), bits)))
}

/// The cloud metadata addresses, which serve the machine's credentials. Only an exact address allows one, never a wider
/// block.
const METADATA: [AddressBlock; 7] = [
    v4([169, 254, 169, 254], 32),
    v4([169, 254, 170, 2], 32),
    v4([100, 96, 0, 96], 32),
    v4([100, 100, 100, 200], 32),
    v4([168, 63, 129, 16], 32),
    v6([0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23], 128),
    v6([0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254], 128),
];

/// IPv4 addresses that are not public (IANA IPv4 Special-Purpose Address Registry, multicast and what is reserved).
const SPECIAL_V4: [AddressBlock; 15] = [
    v4([0, 0, 0, 0], 8),
    v4([10, 0, 0, 0], 8),
    v4([100, 64, 0, 0], 10),
    v4([127, 0, 0, 0], 8),
    v4([169, 254, 0, 0], 16),
    v4([172, 16, 0, 0], 12),
    v4([192, 0, 0, 0], 24),
    v4([192, 0, 2, 0], 24),
    v4([192, 88, 99, 0], 24),
    v4([192, 168, 0, 0], 16),
    v4([198, 18, 0, 0], 15),
    v4([198, 51, 100, 0], 24),
    v4([203, 0, 113, 0], 24),
    v4([224, 0, 0, 0], 4),
    v4([240, 0, 0, 0], 4),
];

/// The global unicast range of IPv6.
const GLOBAL_V6: AddressBlock = v6([0x2000, 0, 0, 0, 0, 0, 0, 0], 3);

/// The blocks in that range that are not public or embed an IPv4 address: protocols, documentation, 6to4.
const SPECIAL_V6: [AddressBlock; 4] = [
    v6([0x2001, 0, 0, 0, 0, 0, 0, 0], 23),
    v6([0x2001, 0xdb8, 0, 0, 0, 0, 0, 0], 32),
    v6([0x2002, 0, 0, 0, 0, 0, 0, 0], 16),
    v6([0x3fff, 0, 0, 0, 0, 0, 0, 0], 20),
];

/// IPv4 addresses as networks without IPv4 see them (RFC 6052).
const NAT64: AddressBlock = v6([0x64, 0xff9b, 0, 0, 0, 0, 0, 0], 96);

fn is_public(address: IpAddr) -> bool {
    let within = |blocks: &[AddressBlock]| blocks.iter().any(|block| block.contains(address));
    match address {
        IpAddr::V4(_) => !within(&SPECIAL_V4),
        IpAddr::V6(_) => GLOBAL_V6.contains(address) && !within(&SPECIAL_V6),
    }
}

/// True for an address in [`AddressBlock::PRIVATE`], except a cloud's metadata address.
#[must_use]
pub fn is_private(address: IpAddr) -> bool {
    !is_open(address, &[]) && is_open(address, &AddressBlock::PRIVATE)
}

/// True if the address is public or in one of the `open` blocks. A metadata address must be listed singly.
#[must_use]
pub fn is_open(address: IpAddr, open: &[AddressBlock]) -> bool {
    let mut address = address.to_canonical();
    if let IpAddr::V6(hides) = address
        && NAT64.contains(address)
    {
        let [.., a, b, c, d] = hides.octets();
        address = IpAddr::V4(Ipv4Addr::new(a, b, c, d));
    }
    if METADATA.iter().any(|one| one.contains(address)) {
        return open.iter().any(|block| block.is_one() && block.contains(address));
    }
    is_public(address) || open.iter().any(|block| block.contains(address))
}

impl FromStr for AddressBlock {
    type Err = BlockError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let network = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        network.map(Self).map_err(|_| BlockError)
    }
}

impl fmt::Display for AddressBlock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_one() { write!(f, "{}", self.0.addr()) } else { write!(f, "{}", self.0) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(address: &str, blocks: &[&str]) -> bool {
        let blocks: Vec<AddressBlock> = blocks.iter().map(|block| block.parse().unwrap()).collect();
        is_open(address.parse().unwrap(), &blocks)
    }

    #[test]
    fn only_public_addresses_are_open_to_everybody() {
        for public in
            ["1.1.1.1", "100.63.255.255", "172.32.0.1", "2606:4700::1111", "64:ff9b::101:101", "::ffff:1.1.1.1"]
        {
            assert!(open(public, &[]), "{public}");
        }
        for not in [
            "0.0.0.0",
            "10.1.2.3",
            "100.64.0.1",
            "127.0.0.1",
            "169.254.169.254",
            "172.31.0.1",
            "192.168.1.1",
            "224.0.0.1",
            "255.255.255.255",
            "::",
            "::1",
            "::ffff:127.0.0.1",
            "::127.0.0.1",
            "fe80::1",
            "fd00:ec2::254",
            "2002:7f00:1::",
            "2001:db8::1",
            "2001::1",
            "64:ff9b::a00:1",
            "64:ff9b::a9fe:a9fe",
            "ff02::1",
        ] {
            assert!(!open(not, &[]), "{not}");
        }
    }

    #[test]
    fn a_block_opens_itself_and_never_the_metadata_of_a_cloud() {
        assert!(open("10.1.2.3", &["10.0.0.0/8"]) && !open("10.1.2.3", &["10.0.0.0"]) && !open("10.1.2.3", &["::/0"]));
        assert!(
            open("fd12::1", &["fc00::/7"])
                && open("::ffff:10.0.0.1", &["10.0.0.1"])
                && open("127.0.0.1", &["0.0.0.0/0"])
        );
        for metadata in
            ["169.254.169.254", "100.100.100.200", "168.63.129.16", "fd00:ec2::254", "::ffff:169.254.169.254"]
        {
            assert!(!open(metadata, &["0.0.0.0/0", "::/0", "169.254.0.0/16"]), "{metadata}");
            let itself = metadata.trim_start_matches("::ffff:");
            assert!(open(metadata, &[itself]), "{metadata}");
        }
    }

    #[test]
    fn private_networks_include_those_of_vpns_and_no_metadata_address() {
        for private in ["192.168.7.7", "100.64.0.1", "100.127.255.254", "198.18.0.1", "198.19.255.254", "fd12::1"] {
            assert!(is_private(private.parse().unwrap()), "{private}");
        }
        for other in ["1.1.1.1", "169.254.7.7", "100.100.100.200", "fd00:ec2::254", "198.51.100.1"] {
            assert!(!is_private(other.parse().unwrap()), "{other}");
        }
    }

    #[test]
    fn text_is_read_and_written() {
        for text in ["10.0.0.0/8", "10.1.2.3/8", "fd00::/8", "::ffff:10.0.0.0/104", "1.2.3.4", "::1", "0.0.0.0/0"] {
            assert_eq!(text.parse::<AddressBlock>().unwrap().to_string(), text);
        }
        for bad in ["", "10", "10.0.0.0/33", "::/129", "10.0.0.0/", "a/8", "10.0.0.0/-1"] {
            assert_eq!(bad.parse::<AddressBlock>(), Err(BlockError), "{bad}");
        }
    }
}
