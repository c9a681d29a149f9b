//! Writes tokens as the bytes of a zstd file.

use super::bits::take_number;
use super::sequences::{LITERAL_LENGTH, MATCH_LENGTH, OFFSET, Sequence};
use super::{MAX_HEAD_BYTES, Tables, Token, literals, sequences};
use crate::{DeltaError, Result};

#[derive(Default)]
pub(crate) struct TokenWriter {
    tables: Tables,
}

impl TokenWriter {
    /// Returns the bytes of whole units.
    pub(crate) fn write(&mut self, mut tokens: &[Token]) -> Result<Vec<u8>> {
        let mut out = Vec::new();
        while let Some(&token) = tokens.split_off_first() {
            if token == Token::BLOCK {
                self.write_block(&mut tokens, &mut out)
                    .ok_or(DeltaError::Corrupt("the tokens do not fit their block"))?;
            } else if !token.is_match() {
                out.push(token.byte());
            }
        }
        Ok(out)
    }

    fn write_block(&mut self, tokens: &mut &[Token], out: &mut Vec<u8>) -> Option<()> {
        let framing = tokens.iter().take(MAX_HEAD_BYTES).take_while(|token| token.is_framing());
        let head = Vec::from_iter(framing.map(|token| token.byte()));
        let mut rest = &head[..];
        let literals_head = literals::Head::read(&mut rest, &mut self.tables.literals)?;
        let literals_end = head.len() - rest.len();
        let sequences_head = sequences::Head::read(&mut rest, &mut self.tables.sequences)?;
        let sequences_end = head.len() - rest.len();
        let mut last_states = sequences::LastStates::default();
        for rank in &mut last_states {
            *rank = take_number(&mut rest, 2)? as u16;
        }
        tokens.split_off(..head.len() - rest.len())?;

        let (literals, sequences) = take_content(tokens, literals_head.len, sequences_head.count)?;
        out.extend_from_slice(&head[..literals_end]);
        literals_head.encode(&literals, self.tables.literals.as_ref(), out)?;
        out.extend_from_slice(&head[literals_end..sequences_end]);
        out.extend(sequences::encode(&sequences, last_states, &self.tables.sequences)?);
        Some(())
    }
}

/// Takes the tokens of a block with this many literals and matches.
fn take_content(tokens: &mut &[Token], literal_count: usize, match_count: usize) -> Option<(Vec<u8>, Vec<Sequence>)> {
    let content = tokens.split_off(..literal_count + match_count)?;
    let mut literals = Vec::with_capacity(literal_count);
    let mut sequences = Vec::with_capacity(match_count);
    let mut run_start = 0;
    for token in content {
        if token.is_match() {
            let mut sequence = Sequence::default();
            sequence[LITERAL_LENGTH] = (literals.len() - run_start) as u32;
            sequence[OFFSET] = token.offset();
            sequence[MATCH_LENGTH] = token.content_len();
            sequences.push(sequence);
            run_start = literals.len();
        } else {
            literals.push(token.byte());
        }
    }
    (sequences.len() == match_count).then_some((literals, sequences))
}
