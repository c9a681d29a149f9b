//! Names and addresses of hosts, as certificates have them.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// Most characters of a name, and of one of its parts.
const MAX_NAME: (usize, usize) = (253, 63);

/// A host, or all hosts below a name or in a network.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HostPattern {
    /// A name; as a bound also all names below it.
    Name(String),
    /// An address; as a bound all that begin with so many of its bits.
    Address(IpAddr, u8),
}

/// Text that is neither.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is neither a host name nor an address")]
pub struct NoHost(pub String);

impl HostPattern {
    /// Whether this, taken as a bound, lets the other be.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Name(bound), Self::Name(name)) => {
                name.strip_suffix(bound.as_str()).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
            }
            (Self::Address(IpAddr::V4(net), bits), Self::Address(IpAddr::V4(address), own)) => {
                let differs = u32::from(*net) ^ u32::from(*address);
                own >= bits && differs.leading_zeros() >= u32::from(*bits)
            }
            (Self::Address(IpAddr::V6(net), bits), Self::Address(IpAddr::V6(address), own)) => {
                let differs = u128::from(*net) ^ u128::from(*address);
                own >= bits && differs.leading_zeros() >= u32::from(*bits)
            }
            (Self::Name(_) | Self::Address(..), _) => false,
        }
    }

    /// Those of a list with commas between them.
    ///
    /// # Errors
    /// [`NoHost`] of the first that is none.
    pub fn list(text: &str) -> Result<Vec<Self>, NoHost> {
        text.split(',').map(|one| one.trim().parse()).collect()
    }
}

impl FromStr for HostPattern {
    type Err = NoHost;

    fn from_str(text: &str) -> Result<Self, NoHost> {
        let wrong = || NoHost(text.to_owned());
        let (address, bits) = text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
        if let Ok(address) = address.parse::<IpAddr>() {
            let most = if address.is_ipv4() { 32 } else { 128 };
            let bits = bits.map_or(Ok(most), |bits| bits.parse().map_err(|_| wrong()))?;
            return if bits <= most { Ok(Self::Address(address, bits)) } else { Err(wrong()) };
        }
        let is_part = |part: &str| {
            (1..=MAX_NAME.1).contains(&part.len())
                && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
                && !part.starts_with('-')
                && !part.ends_with('-')
        };
        // Four numbers are no name, or an address with a mistake in it would be one.
        let is_name = text.len() <= MAX_NAME.0
            && text.split('.').all(is_part)
            && text.rsplit('.').next().is_some_and(|last| last.bytes().any(|byte| !byte.is_ascii_digit()));
        if is_name { Ok(Self::Name(text.to_ascii_lowercase())) } else { Err(wrong()) }
    }
}

impl fmt::Display for HostPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(name) => f.write_str(name),
            Self::Address(address, bits) if *bits == if address.is_ipv4() { 32 } else { 128 } => write!(f, "{address}"),
            Self::Address(address, bits) => write!(f, "{address}/{bits}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(text: &str) -> HostPattern {
        text.parse().unwrap()
    }

    #[test]
    fn names_and_addresses_are_told_apart() {
        for text in ["registry.example.org", "shop-2", "10.0.2.5", "10.0.2.0/24", "fd00::7", "fd00::/8"] {
            assert_eq!(host(text).to_string(), text);
        }
        assert_eq!(host("Shop.Example"), host("shop.example"));
        for wrong in ["", "a..b", "-a", "a b", "10.0.0", "10.0.0.256", "10.0.0.1/33", "a/8", "https://a", "*.a"] {
            assert!(wrong.parse::<HostPattern>().is_err(), "{wrong}");
        }
        assert_eq!(HostPattern::list("a, 10.0.0.1").unwrap(), [host("a"), host("10.0.0.1")]);
        assert_eq!(HostPattern::list("a,,b"), Err(NoHost(String::new())));
    }

    #[test]
    fn a_bound_lets_be_what_is_below_it() {
        let covers = |bound, other| host(bound).covers(&host(other));
        assert!(covers("example.org", "example.org") && covers("example.org", "a.example.org"));
        assert!(!covers("example.org", "badexample.org") && !covers("a.example.org", "example.org"));
        assert!(covers("10.0.2.0/24", "10.0.2.5") && !covers("10.0.2.0/24", "10.0.3.5"));
        assert!(covers("10.0.2.5", "10.0.2.5") && !covers("10.0.2.5", "10.0.2.0/24"));
        assert!(covers("0.0.0.0/0", "10.0.2.5") && !covers("0.0.0.0/0", "::1") && !covers("fd00::/8", "a"));
    }
}
