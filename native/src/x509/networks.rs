//! Matches addresses against the ranges of name constraints.

use std::cmp::Reverse;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::names::address;

/// The base may have bits beyond the prefix.
#[derive(Clone, Copy, Debug)]
pub struct Network {
    base: IpAddr,
    /// The bits in which the network's addresses differ.
    free: u128,
}

impl Network {
    /// Read an address followed by its mask.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let (base, mask) = bytes.split_at(bytes.len() / 2);
        let base = address(base).filter(|_| base.len() == mask.len())?;
        let free = mask.iter().fold(0, |free, byte| free << 8 | u128::from(!byte));
        (free.trailing_ones() == free.count_ones()).then_some(Self { base, free })
    }

    /// An IPv4-mapped address or base counts as IPv4.
    pub fn contains(&self, address: IpAddr) -> bool {
        let (base, address) = (self.base.to_canonical(), address.to_canonical());
        base.is_ipv4() == address.is_ipv4() && number(base) | self.free == number(address) | self.free
    }

    fn last(&self) -> IpAddr {
        match self.base {
            IpAddr::V4(base) => Ipv4Addr::from_bits(base.to_bits() | self.free as u32).into(),
            IpAddr::V6(base) => Ipv6Addr::from_bits(base.to_bits() | self.free).into(),
        }
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bits = if self.base.is_ipv4() { Ipv4Addr::BITS } else { Ipv6Addr::BITS };
        write!(f, "{}/{}", self.base, bits - self.free.count_ones())
    }
}

fn number(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_bits().into(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

/// Sort networks for `permit`, and drop each that lies within the one before it.
pub fn arrange(networks: &mut Vec<Network>) {
    networks.sort_by_key(|network| (network.base, Reverse(network.free)));
    networks.dedup_by(|next, kept| {
        kept.base.is_ipv4() == next.base.is_ipv4() && kept.contains(next.base) && kept.contains(next.last())
    });
}

/// Whether arranged networks permit an address. Like Go, this asks only the nearest network that is written in the
/// address's form. Asking all of them would permit more than Go does if a base is mapped or has bits beyond its prefix.
pub fn permit(networks: &[Network], address: IpAddr) -> bool {
    let (four, six) = networks.split_at(networks.partition_point(|network| network.base.is_ipv4()));
    let family = if address.is_ipv4() { four } else { six };
    let nearest = family.partition_point(|network| network.base <= address).saturating_sub(1);
    family.get(nearest).is_some_and(|network| network.contains(address))
}
