//! Randomness of the operating system.

use protocol::seam::Entropy;
use rand::TryRng as _;
use rand::rngs::SysRng;

/// The operating system's generator. Unlike one inside the process, it is reseeded when a virtual machine is cloned.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealEntropy;

impl Entropy for RealEntropy {
    fn fill(&self, out: &mut [u8]) {
        if let Err(error) = SysRng.try_fill_bytes(out) {
            // Keys and session ids made of anything else could be guessed: better no node than such a node. On Linux
            // this can only happen where the call is forbidden altogether.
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
