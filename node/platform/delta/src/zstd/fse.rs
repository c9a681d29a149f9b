//! Tables of finite state entropy (RFC 8878, 4.1), which are walked in both directions.

use super::bits::{BackwardReader, bits_at};
use crate::gzip::BitWriter;

/// The probability of a symbol that is rarer than one state's share. It gets one state at the end of the table.
const RARE: i16 = -1;

#[derive(Clone, Copy, Default)]
struct State {
    symbol: u8,
    /// The next state is `baseline` plus a number of this many bits.
    bits: u8,
    baseline: u16,
}

pub(super) struct Table {
    accuracy_log: u32,
    states: Vec<State>,
    /// The states in the order of their symbols, and the index at which each symbol's begin, with a last one for the end.
    sorted: Vec<u16>,
    starts: Vec<u16>,
}

impl Table {
    /// The probabilities must add up to the number of states.
    pub(super) fn new(probabilities: &[i16], accuracy_log: u32) -> Self {
        let size = 1_usize << accuracy_log;
        let mut states = vec![State::default(); size];
        let mut starts = vec![0];
        let mut first_rare = size;
        for (symbol, &probability) in probabilities.iter().enumerate() {
            starts.push(starts[symbol] + probability.unsigned_abs());
            if probability == RARE {
                first_rare -= 1;
                states[first_rare].symbol = symbol as u8;
            }
        }

        let step = size / 2 + size / 8 + 3;
        let mut spread = (0..size).map(|turn| (turn * step) & (size - 1)).filter(|state| *state < first_rare);
        for (symbol, &probability) in probabilities.iter().enumerate() {
            for state in spread.by_ref().take(probability.max(0) as usize) {
                states[state].symbol = symbol as u8;
            }
        }

        let mut sorted = vec![0; size];
        let mut ranks = vec![0; probabilities.len()];
        for (number, state) in states.iter_mut().enumerate() {
            let symbol = usize::from(state.symbol);
            let scaled = probabilities[symbol].unsigned_abs() + ranks[symbol];
            state.bits = (accuracy_log - scaled.ilog2()) as u8;
            state.baseline = (scaled << state.bits) - size as u16;
            sorted[usize::from(starts[symbol] + ranks[symbol])] = number as u16;
            ranks[symbol] += 1;
        }
        Self { accuracy_log, states, sorted, starts }
    }

    /// A table with one symbol, which takes no bits.
    pub(super) fn single(symbol: u8) -> Self {
        let mut probabilities = vec![0; symbol.into()];
        probabilities.push(1);
        Self::new(&probabilities, 0)
    }

    /// Takes the description of a table.
    pub(super) fn read(input: &mut &[u8], max_symbols: usize, max_accuracy_log: u32) -> Option<Self> {
        let accuracy_log = Some(bits_at(input, 0, 4) + 5).filter(|log| *log <= max_accuracy_log)?;
        let mut position = 4;
        let mut probabilities = Vec::new();
        let mut unassigned = 1_u32 << accuracy_log;
        while unassigned > 0 && probabilities.len() < max_symbols {
            // A value is the probability plus one. Small values save a bit, as far as the width has codes to spare.
            let largest = unassigned + 1;
            let short_width = largest.ilog2();
            let spare = (2 << short_width) - 1 - largest;
            let mut value = bits_at(input, position, short_width);
            position += short_width as usize;
            if value >= spare {
                value += bits_at(input, position, 1) * ((1 << short_width) - spare);
                position += 1;
            }
            let probability = value as i16 - 1;
            probabilities.push(probability);
            unassigned -= u32::from(probability.unsigned_abs());

            let mut has_zeros = probability == 0;
            while has_zeros && probabilities.len() < max_symbols {
                let zeros = bits_at(input, position, 2) as usize;
                position += 2;
                probabilities.resize(probabilities.len() + zeros, 0);
                has_zeros = zeros == 3;
            }
        }
        input.split_off(..position.div_ceil(8))?;
        (unassigned == 0).then(|| Self::new(&probabilities, accuracy_log))
    }

    pub(super) fn read_first(&self, stream: &mut BackwardReader<'_>) -> usize {
        stream.read(self.accuracy_log) as usize
    }

    #[inline]
    pub(super) fn read_next(&self, state: usize, stream: &mut BackwardReader<'_>) -> usize {
        let State { bits, baseline, .. } = self.states[state];
        usize::from(baseline) + stream.read(bits.into()) as usize
    }

    #[inline]
    pub(super) fn symbol(&self, state: usize) -> u8 {
        self.states[state].symbol
    }

    #[inline]
    fn states_of(&self, symbol: u8) -> &[u16] {
        match self.starts.get(symbol.into()..) {
            Some(&[start, end, ..]) => &self.sorted[start.into()..end.into()],
            _ => &[],
        }
    }

    /// The position of a state among those of its symbol. Encoders begin with the lowest, so ranks compress well.
    pub(super) fn rank(&self, state: usize) -> u16 {
        self.states_of(self.symbol(state)).partition_point(|other| usize::from(*other) < state) as u16
    }

    pub(super) fn state_by_rank(&self, symbol: u8, rank: u16) -> Option<usize> {
        self.states_of(symbol).get(usize::from(rank)).map(|state| usize::from(*state))
    }

    /// Writes the step to `next` from the one state of `symbol` that leads there, and returns that state.
    #[inline]
    pub(super) fn write_step(&self, symbol: u8, next: usize, stream: &mut BitWriter) -> Option<usize> {
        let states = self.states_of(symbol);
        let scaled = next + self.states.len();
        let most_bits = self.accuracy_log - states.len().checked_ilog2()?;
        let bits = most_bits - u32::from(scaled >> most_bits < states.len());
        stream.put(scaled & ((1 << bits) - 1), bits as usize);
        Some(states[(scaled >> bits) - states.len()].into())
    }

    pub(super) fn write_first(&self, state: usize, stream: &mut BitWriter) {
        stream.put(state, self.accuracy_log as usize);
    }
}
