//! A binary range coder with adaptive probabilities. A decision that is nearly certain costs a tiny fraction of a bit.

/// The estimated probability of "yes" in one context.
#[derive(Clone, Copy)]
pub(super) struct Probability {
    /// In units of 2⁻³².
    yes: u32,
    seen: u8,
}

impl Probability {
    pub(super) const EVEN: Self = Self { yes: 1 << 31, seen: 0 };

    /// Moves towards the outcome: quickly at first, then by 1/256.
    fn update(&mut self, yes: bool) {
        let rate = (u32::from(self.seen) + 2).ilog2();
        self.seen = self.seen.saturating_add(1);
        self.yes = if yes { self.yes + (!self.yes >> rate) } else { self.yes - (self.yes >> rate) };
    }
}

/// Either direction of coding, so that one model serves both ends.
pub(super) trait Coder {
    /// Returns the decision. The encoder writes `yes`; the decoder ignores it and reads.
    fn code(&mut self, probability: &mut Probability, yes: bool) -> bool;

    /// Codes a number below `tree.len()`, which is a power of two, from its highest bit on.
    fn code_number(&mut self, tree: &mut [Probability], number: usize) -> usize {
        let mut node = 1;
        for bit in (0..tree.len().ilog2()).rev() {
            node = node << 1 | usize::from(self.code(&mut tree[node], number >> bit & 1 == 1));
        }
        node - tree.len()
    }
}

/// The values that the next four bytes can still have.
struct Interval {
    low: u32,
    high: u32,
}

impl Interval {
    const FULL: Self = Self { low: 0, high: u32::MAX };

    /// The highest value that means "yes".
    fn split(&self, probability: Probability) -> u32 {
        self.low + ((u64::from(self.high - self.low) * u64::from(probability.yes)) >> 32) as u32
    }

    fn narrow(&mut self, probability: &mut Probability, yes: bool) {
        let split = self.split(*probability);
        (self.low, self.high) = if yes { (self.low, split) } else { (split + 1, self.high) };
        probability.update(yes);
    }

    /// Removes the first byte if it is settled.
    fn shift(&mut self) -> Option<u8> {
        let byte = self.low >> 24;
        (byte == self.high >> 24).then(|| {
            (self.low, self.high) = (self.low << 8, self.high << 8 | 0xff);
            byte as u8
        })
    }
}

pub(super) struct Encoder {
    interval: Interval,
    output: Vec<u8>,
}

impl Encoder {
    pub(super) fn new() -> Self {
        Self { interval: Interval::FULL, output: Vec::new() }
    }

    pub(super) fn finish(mut self) -> Vec<u8> {
        self.output.extend(self.interval.low.to_be_bytes());
        self.output
    }
}

impl Coder for Encoder {
    #[inline]
    fn code(&mut self, probability: &mut Probability, yes: bool) -> bool {
        self.interval.narrow(probability, yes);
        while let Some(byte) = self.interval.shift() {
            self.output.push(byte);
        }
        yes
    }
}

pub(super) struct Decoder<'a> {
    interval: Interval,
    value: u32,
    input: std::slice::Iter<'a, u8>,
}

impl<'a> Decoder<'a> {
    pub(super) fn new(input: &'a [u8]) -> Self {
        let mut decoder = Self { interval: Interval::FULL, value: 0, input: input.iter() };
        (0..4).for_each(|_| decoder.read_byte());
        decoder
    }

    fn read_byte(&mut self) {
        self.value = self.value << 8 | self.input.next().map_or(0, |&byte| byte.into());
    }
}

impl Coder for Decoder<'_> {
    #[inline]
    fn code(&mut self, probability: &mut Probability, _: bool) -> bool {
        let yes = self.value <= self.interval.split(*probability);
        self.interval.narrow(probability, yes);
        while self.interval.shift().is_some() {
            self.read_byte();
        }
        yes
    }
}
