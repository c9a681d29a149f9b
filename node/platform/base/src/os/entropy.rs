//! Randomness of the operating system.

use protocol::io::Entropy;
use rand::TryRng as _;
use rand::rngs::SysRng;

/// A map for the path of pulls. Its hash is seeded from the process's random addresses, and resists chosen keys less well
/// than the standard one: bound its size, and do not show its order.
pub type FastMap<K, V> = std::collections::HashMap<K, V, foldhash::fast::RandomState>;

/// The operating system's generator. Unlike one inside the process, it is reseeded when a virtual machine is cloned.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealEntropy;

impl Entropy for RealEntropy {
    fn fill(&self, out: &mut [u8]) {
        if let Err(error) = SysRng.try_fill_bytes(out) {
            // Keys and session IDs from any other source could be guessed, so abort. On Linux this happens only if the
            // call is forbidden altogether.
            tracing::error!(%error, "the operating system's random number generator failed");
            std::process::abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_fills_and_never_twice_the_same() {
        let (mut one, mut two) = ([0; 32], [0; 32]);
        RealEntropy.fill(&mut one);
        RealEntropy.fill(&mut two);
        assert_ne!(one, two);
    }
}
