//! The token plan: the literals and matches that the layer's encoder chose, coded for a reader who has the content.
//!
//! Written out, they would take half of the layer's size. But in unchanged content a token is nearly always that of the
//! base (`hints`), and in new content it is one of a few that a search finds (`finder`). So each token is a few yes-or-no
//! decisions, whose probabilities adapt to the encoder at hand. No encoder is imitated: a strange one only costs more bits.

mod coder;
mod finder;
mod hints;

use self::coder::{Coder, Decoder, Encoder, Probability};
use self::finder::Finder;
use self::hints::Hint;
pub(crate) use self::hints::Hints;
use crate::segment::{MAX_MATCH, MIN_MATCH, Match, Segment, Span, WINDOW};
use crate::{DeltaError, Format, Result, buffer};

/// The hints in a row that must hold before a *stretch* of matches is coded as one decision, and its length.
const STEADY: usize = 128;
const STRETCH: usize = 48;

/// A literal or a match.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Token {
    len: usize,
    distance: usize,
}

impl Token {
    const LITERAL: Self = Self { len: 1, distance: 0 };

    fn is_match(self) -> bool {
        self.distance > 0
    }

    /// The length in three bits.
    fn size_class(self) -> usize {
        match self.len {
            ..MIN_MATCH => 0,
            len @ MIN_MATCH..7 => len - 2,
            7..16 => 5,
            16..MAX_MATCH => 6,
            MAX_MATCH.. => 7,
        }
    }
}

impl From<Match> for Token {
    fn from(found: Match) -> Self {
        Self { len: found.len.into(), distance: found.distance.into() }
    }
}

/// The probabilities of one decision, by a context of `BITS` bits.
#[derive(Clone)]
struct Table<const BITS: usize>(Vec<Probability>);

impl<const BITS: usize> Default for Table<BITS> {
    fn default() -> Self {
        Self(vec![Probability::EVEN; 1 << BITS])
    }
}

impl<const BITS: usize> Table<BITS> {
    /// Returns the probability for these flags and fields. A field is a value with its number of bits, and saturates.
    #[inline]
    fn at<const F: usize, const N: usize>(
        &mut self,
        flags: [bool; F],
        fields: [(usize, usize); N],
    ) -> &mut Probability {
        let context = flags.iter().fold(0, |context, &flag| context << 1 | usize::from(flag));
        &mut self.0[fields.iter().fold(context, |context, &(value, bits)| context << bits | value.min((1 << bits) - 1))]
    }
}

/// The encoder's habits, as learnt from the tokens so far.
#[derive(Clone, Default)]
pub(crate) struct Model {
    follows_stretch: Table<4>,
    follows_hint: Table<11>,
    is_match: Table<14>,
    is_favourite: Table<14>,
    is_in_chain: Table<10>,
    distance_high: Table<8>,
    distance_low: Table<7>,
    is_whole: Table<4>,
    shortfall: Table<8>,
}

impl Model {
    pub(crate) fn encode(&mut self, segment: &Segment, hints: Hints<'_>, format: Format) -> Result<Vec<u8>> {
        let mut pass = Pass::new(self, Encoder::new(), segment, format);
        pass.run(segment, hints, |_| ())?;
        Ok(pass.coder.finish())
    }

    /// Returns the matches of a segment that has its content. Whatever `plan` holds, they lie within that content.
    pub(crate) fn decode(
        &mut self,
        plan: &[u8],
        segment: &Segment,
        hints: Hints<'_>,
        format: Format,
    ) -> Result<Vec<Match>> {
        let mut matches = buffer::empty();
        Pass::new(self, Decoder::new(plan), segment, format).run(segment, hints, |found| matches.push(found))?;
        Ok(matches)
    }
}

/// The coding of one segment. Its methods take the `actual` token, which means nothing to a decoder, and return the coded one.
struct Pass<'a, C> {
    format: Format,
    model: &'a mut Model,
    coder: C,
    finder: Finder<'a>,
    at: usize,
    previous: Token,
    /// Literals since the last match.
    literals: usize,
    /// Tokens since a hint last failed.
    streak: usize,
}

impl<'a, C: Coder> Pass<'a, C> {
    fn new(model: &'a mut Model, coder: C, segment: &'a Segment, format: Format) -> Self {
        let finder = Finder::new(&segment.data);
        Self { format, model, coder, finder, at: segment.start, previous: Token::LITERAL, literals: 0, streak: 0 }
    }

    fn run(&mut self, segment: &'a Segment, mut hints: Hints<'_>, mut on_match: impl FnMut(Match)) -> Result<()> {
        let (mut matches, mut next_stretch) = (&segment.matches[..], 0);
        let spans = match self.format {
            Format::V1 => vec![Span { range: segment.start..segment.data.len(), floor: 0 }],
            Format::V2 | Format::V3(_) | Format::V4(_) => segment.spans(),
        };
        let (mut spans, mut end) = (spans.into_iter(), 0);
        loop {
            while self.at >= end {
                let Some(Span { range, floor }) = spans.next() else { return Ok(()) };
                (self.at, end) = (self.at.max(range.start), range.end);
                self.finder.confine(&segment.data[..end], floor);
            }
            let (mut hint, unchanged) = hints.at(self.at - segment.start);
            // The zeros of a disk image need no search.
            if self.format > Format::V1 && self.previous.len == MAX_MATCH && !matches!(hint, Hint::Start(_)) {
                hint = Hint::Start(self.previous);
            }
            if self.streak >= STEADY
                && self.at >= next_stretch
                && let Some(stretch) = hints.stretch(self.at - segment.start, STRETCH)
            {
                let stretch = stretch.map(|found| Match { at: found.at + segment.start as u32, ..found });
                next_stretch = stretch.clone().last().map_or(0, Match::end);
                if self.follows_stretch(stretch.clone(), matches) {
                    stretch.for_each(&mut on_match);
                    matches = matches.get(STRETCH..).unwrap_or_default();
                    continue;
                }
            }
            let actual = matches.first().filter(|it| it.start() == self.at).map_or(Token::LITERAL, |&it| it.into());
            matches = &matches[usize::from(actual.is_match())..];
            let token = match hint {
                Hint::Start(token) if self.follows_hint(token, unchanged, actual) => {
                    self.streak += 1;
                    token
                }
                Hint::Start(_) | Hint::Rest(_) | Hint::None => {
                    self.streak = 0;
                    self.search(hint, actual)?
                }
            };
            if token.is_match() {
                on_match(Match { at: self.at as u32, len: token.len as u16, distance: token.distance as u16 });
            }
            self.finder.mark(self.at, token.len);
            self.literals = if token.is_match() { 0 } else { self.literals + 1 };
            self.previous = token;
            self.at += token.len;
        }
    }

    /// Codes whether the next matches are those of the base, and if so moves to their end.
    fn follows_stretch(&mut self, stretch: impl Iterator<Item = Match> + Clone, actual: &[Match]) -> bool {
        let probability = self.model.follows_stretch.at([], [(magnitude(self.streak / STEADY), 4)]);
        if !self.coder.code(probability, stretch.clone().eq(actual.iter().copied().take(STRETCH))) {
            return false;
        }
        for found in stretch {
            self.finder.mark_literals(self.at..found.start());
            self.finder.mark(found.start(), found.len.into());
            (self.at, self.previous) = (found.end(), found.into());
        }
        (self.literals, self.streak) = (0, self.streak + STRETCH);
        true
    }

    /// Codes whether the token is that of the base. `unchanged` bytes before it are equal in both layers.
    #[inline]
    fn follows_hint(&mut self, hint: Token, unchanged: usize, actual: Token) -> bool {
        let possible = self.finder.extend(self.at, hint.distance);
        if possible.len < hint.len {
            return false;
        }
        let probability = self.model.follows_hint.at(
            [hint.is_match(), possible == hint, hint.distance > unchanged, self.literals > 0, self.literals > 32],
            [(magnitude(self.streak), 4), (magnitude(unchanged) / 5, 2)],
        );
        self.coder.code(probability, actual == hint)
    }

    /// Codes a token that the base does not predict.
    fn search(&mut self, hint: Hint, actual: Token) -> Result<Token> {
        let (hint_kind, hint) = match hint {
            Hint::None => (0, Token::LITERAL),
            Hint::Rest(token) => (1, token),
            Hint::Start(token) => (2 + usize::from(token.is_match()), token),
        };
        self.finder.index_to(self.at);
        let (longest, edge) = (self.finder.longest(self.at), self.finder.nearest_edge(self.at));
        // A lazy encoder writes a literal if the next position has a longer match. zlib drops short matches beyond 4 KiB.
        let next_is_longer = longest.is_match() && self.finder.longest(self.at + 1).len > longest.len;
        let probability = self.model.is_match.at(
            [
                next_is_longer,
                longest.distance > 4096,
                edge.len > MIN_MATCH,
                edge.distance > WINDOW / 2,
                edge == longest,
            ],
            [(hint_kind, 2), (longest.size_class(), 3), (magnitude(self.literals), 3)],
        );
        if !self.coder.code(probability, actual.is_match()) {
            return Ok(Token::LITERAL);
        }

        let [hinted, continued] = [hint, self.previous].map(|token| self.finder.extend(self.at, token.distance));
        let whole = self.source([continued, longest, edge, hinted], hint, actual);
        let probability = self.model.is_whole.at([whole == continued], [(whole.size_class(), 3)]);
        let shortfall = if self.coder.code(probability, actual == whole) {
            0
        } else {
            self.coder.code_number(&mut self.model.shortfall.0, whole.len.saturating_sub(actual.len))
        };
        match whole.len.saturating_sub(shortfall) {
            ..MIN_MATCH => Err(DeltaError::Corrupt("a match does not fit the content")),
            len => Ok(Token { len, ..whole }),
        }
    }

    /// Codes the distance: as that of a favourite, else by its rank in the hash chain, else in full. Returns the whole match there.
    fn source(&mut self, favourites: [Token; 4], hint: Token, actual: Token) -> Token {
        let [continued, longest, edge, hinted] = favourites;
        // Where the base had a match, the new one tends to end at the same byte.
        let fit = |token: Token| usize::from(hint.is_match()) + usize::from(hint.len == token.len);
        for (rank, &token) in favourites.iter().enumerate() {
            if !token.is_match() || favourites[..rank].contains(&token) {
                continue;
            }
            let place = self.finder.place(self.at - token.distance) as usize;
            let probability = self.model.is_favourite.at(
                [
                    token == continued,
                    token == longest,
                    token == edge,
                    token == hinted,
                    token.len == edge.len,
                    edge.is_match(),
                ],
                [(token.size_class(), 3), (place, 2), (fit(token), 2)],
            );
            if self.coder.code(probability, actual.distance == token.distance) {
                return token;
            }
        }

        let (mut best_len, mut rivals) = (0, 0);
        for token in self.finder.chain(self.at).map(|distance| self.finder.extend(self.at, distance)) {
            let is_best_so_far = token.len > best_len;
            best_len = best_len.max(token.len);
            if !token.is_match() || favourites.contains(&token) {
                continue;
            }
            let place = self.finder.place(self.at - token.distance) as usize;
            let probability = self.model.is_in_chain.at(
                [is_best_so_far, token.len == longest.len, token.len >= longest.len.min(7)],
                [(magnitude(rivals), 3), (place, 2), (fit(token), 2)],
            );
            if self.coder.code(probability, actual.distance == token.distance) {
                return token;
            }
            rivals += usize::from(token.len >= longest.len.min(7));
        }

        let distance = actual.distance.saturating_sub(1);
        let high = self.coder.code_number(&mut self.model.distance_high.0, distance >> 7);
        let low = self.coder.code_number(&mut self.model.distance_low.0, distance);
        self.finder.extend(self.at, (high << 7 | low) + 1)
    }
}

/// The number of significant bits.
fn magnitude(number: usize) -> usize {
    (usize::BITS - number.leading_zeros()) as usize
}
