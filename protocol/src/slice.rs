//! Slices: runs of whole groups of a blob, with the proof of each against the content root.
//!
//! A slice is the [`bao`](https://github.com/n0-computer/bao-tree) encoding of a range at a block size of 2^6 chunks:
//! the tree nodes that lead to the range's groups, in pre-order, and the bytes of each group. [`SliceSteps`] gives the
//! sender that order without reading any data. [`SliceVerifier`] checks it at the receiver, one group at a time, and
//! passes only groups that verify against the root. Both are pure and bounded by the depth of the tree.

use std::ops::Range;

use blake3::hazmat::{self, HasherExt, Mode};

use crate::ContentRoot;
use crate::tree::{GROUP, NODE, root_of};

/// A run of adjacent groups of a blob.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Span {
    start: u64,
    groups: u64,
    /// The number of inner nodes before this subtree's in the outboard.
    nodes_before: u64,
}

impl Span {
    const fn whole(size: u64) -> Self {
        Self { start: 0, groups: size.div_ceil(GROUP as u64), nodes_before: 0 }
    }

    const fn overlaps(&self, range: &Range<u64>) -> bool {
        self.start < range.end && range.start < self.start + self.groups
    }

    /// Splits into two subtrees. The left gets the largest power of two that leaves the right non-empty.
    fn halves(&self) -> (Self, Self) {
        let left = self.groups.next_power_of_two() / 2;
        let before = self.nodes_before;
        (
            Self { start: self.start, groups: left, nodes_before: before },
            Self { start: self.start + left, groups: self.groups - left, nodes_before: before + left - 1 },
        )
    }

    /// The byte offset of its own node in the outboard.
    const fn node(&self) -> u64 {
        (self.nodes_before + self.groups - 2) * NODE as u64
    }
}

/// The groups that a range of bytes touches; none beyond the end of the blob.
fn groups_of(size: u64, bytes: &Range<u64>) -> Range<u64> {
    let end = bytes.end.min(size).div_ceil(GROUP as u64);
    (bytes.start / GROUP as u64).min(end)..end
}

fn group_len(size: u64, group: u64) -> usize {
    usize::try_from(size - group * GROUP as u64).map_or(GROUP, |left| left.min(GROUP))
}

/// The next part of a slice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SliceStep {
    /// The node at this offset of the outboard, [`NODE`] bytes.
    Node(u64),
    /// The group at this offset of the blob.
    Group(u64, usize),
}

/// An iterator over the parts of a slice, in order.
#[derive(Clone, Debug)]
pub struct SliceSteps {
    size: u64,
    range: Range<u64>,
    stack: Vec<Span>,
}

impl SliceSteps {
    /// The slice of these bytes, widened to whole groups and cut at the end of the blob.
    #[must_use]
    pub fn new(size: u64, bytes: &Range<u64>) -> Self {
        let (range, whole) = (groups_of(size, bytes), Span::whole(size));
        let stack = if whole.overlaps(&range) { vec![whole] } else { Vec::new() };
        Self { size, range, stack }
    }
}

impl Iterator for SliceSteps {
    type Item = SliceStep;

    fn next(&mut self) -> Option<SliceStep> {
        let span = self.stack.pop()?;
        if span.groups == 1 {
            return Some(SliceStep::Group(span.start * GROUP as u64, group_len(self.size, span.start)));
        }
        let (left, right) = span.halves();
        let range = &self.range;
        self.stack.extend([right, left].into_iter().filter(|half| half.overlaps(range)));
        Some(SliceStep::Node(span.node()))
    }
}

/// The reason a piece of a slice was rejected. The fault is always the sender's, or that of the site that claimed the
/// root.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadPiece {
    /// The piece has the wrong length.
    #[error("received a piece of {found} bytes, expected {expected}")]
    Length {
        /// The expected length in bytes.
        expected: usize,
        /// The received length in bytes.
        found: usize,
    },
    /// The bytes do not verify against the root.
    #[error("the bytes at {0} do not match the content root")]
    Bytes(u64),
    /// The slice is already complete.
    #[error("a piece after the last one")]
    Surplus,
}

/// A verified inner node of a tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TreeNode {
    /// Its offset in the outboard.
    pub at: u64,
    /// The chaining values of its children.
    pub value: [u8; NODE],
    /// The first group after those that it covers.
    end: u64,
}

/// A verifier for an incoming slice.
#[derive(Clone, Debug)]
pub struct SliceVerifier {
    size: u64,
    range: Range<u64>,
    /// The expected spans, the next on top, each with the value that proves it. `None` stands for the root.
    stack: Vec<(Span, Option<[u8; 32]>)>,
    root: ContentRoot,
    path: Vec<TreeNode>,
}

impl SliceVerifier {
    /// Creates a verifier for `bytes`, widened to whole groups and cut at the end of a blob of `size` bytes under
    /// `root`. Returns `None` if `size` is 0 and `root` is not that of the empty blob.
    #[must_use]
    pub fn new(root: ContentRoot, size: u64, bytes: &Range<u64>) -> Option<Self> {
        if size == 0 && root != root_of(b"") {
            return None;
        }
        let (range, whole) = (groups_of(size, bytes), Span::whole(size));
        let stack = if whole.overlaps(&range) { vec![(whole, None)] } else { Vec::new() };
        Some(Self { size, range, stack, root, path: Vec::new() })
    }

    /// The nodes from the root down to the last group taken. With the outboard of the bytes before that group, they
    /// prove every group up to it, so a blob can be served while it arrives.
    #[must_use]
    pub fn path(&self) -> &[TreeNode] {
        &self.path
    }

    /// Returns the byte lengths of the next piece: of the nodes that lead to the next group, and of the group. `None`
    /// at the end.
    #[must_use]
    pub fn due(&self) -> Option<(usize, usize)> {
        let (mut span, _) = self.stack.last()?.clone();
        let mut nodes = 0;
        while span.groups > 1 {
            nodes += NODE;
            let (left, right) = span.halves();
            span = if left.overlaps(&self.range) { left } else { right };
        }
        Some((nodes, group_len(self.size, span.start)))
    }

    /// Verifies the next piece, nodes first. Returns its group's offset in the blob and in the piece. Do not call it
    /// again after an error.
    pub fn take(&mut self, piece: &[u8]) -> Result<(u64, usize), BadPiece> {
        let (nodes, group) = self.due().ok_or(BadPiece::Surplus)?;
        if piece.len() != nodes + group {
            return Err(BadPiece::Length { expected: nodes + group, found: piece.len() });
        }
        let mut rest = piece;
        while let Some((span, proof)) = self.stack.pop() {
            let at = span.start * GROUP as u64;
            while self.path.pop_if(|node| node.end <= span.start).is_some() {}
            if span.groups == 1 {
                return if self.vouches_for_group(rest, at, proof) {
                    Ok((at, nodes))
                } else {
                    Err(BadPiece::Bytes(at))
                };
            }
            let Some((left, right)) = split_node(&mut rest) else { break };
            if !self.vouches_for_node(&left, &right, proof) {
                return Err(BadPiece::Bytes(at));
            }
            let mut value = [0; NODE];
            value[..32].copy_from_slice(&left);
            value[32..].copy_from_slice(&right);
            self.path.push(TreeNode { at: span.node(), value, end: span.start + span.groups });
            let halves = span.halves();
            let range = &self.range;
            let below = [(halves.1, Some(right)), (halves.0, Some(left))];
            self.stack.extend(below.into_iter().filter(|(half, _)| half.overlaps(range)));
        }
        Err(BadPiece::Surplus)
    }

    fn vouches_for_group(&self, bytes: &[u8], at: u64, proof: Option<[u8; 32]>) -> bool {
        match proof {
            None => root_of(bytes) == self.root,
            Some(value) => {
                let mut hasher = blake3::Hasher::new();
                hasher.set_input_offset(at);
                hasher.update(bytes);
                hasher.finalize_non_root() == value
            }
        }
    }

    fn vouches_for_node(&self, left: &[u8; 32], right: &[u8; 32], proof: Option<[u8; 32]>) -> bool {
        match proof {
            None => *hazmat::merge_subtrees_root(left, right, Mode::Hash).as_bytes() == self.root.0,
            Some(value) => hazmat::merge_subtrees_non_root(left, right, Mode::Hash) == value,
        }
    }
}

fn split_node(rest: &mut &[u8]) -> Option<([u8; 32], [u8; 32])> {
    let (left, after) = rest.split_first_chunk::<32>()?;
    let (right, after) = after.split_first_chunk::<32>()?;
    *rest = after;
    Some((*left, *right))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::tree::{TreeHasher, outboard_len};

    const G: u64 = GROUP as u64;

    fn content(len: usize) -> Vec<u8> {
        (0..len).map(|i| (i * 31 + i / 251) as u8).collect()
    }

    fn tree(bytes: &[u8]) -> (ContentRoot, Vec<u8>) {
        let (mut tree, mut outboard) = (TreeHasher::new(), Vec::new());
        tree.update(bytes, &mut outboard);
        let root = tree.finish(&mut outboard);
        (root, outboard)
    }

    /// The pieces of a slice, each ending with its group.
    fn pieces(bytes: &[u8], outboard: &[u8], range: &Range<u64>) -> Vec<Vec<u8>> {
        let (mut pieces, mut piece) = (Vec::new(), Vec::new());
        for step in SliceSteps::new(bytes.len() as u64, range) {
            match step {
                SliceStep::Node(at) => piece.extend_from_slice(&outboard[at as usize..at as usize + NODE]),
                SliceStep::Group(at, len) => {
                    piece.extend_from_slice(&bytes[at as usize..at as usize + len]);
                    pieces.push(std::mem::take(&mut piece));
                }
            }
        }
        pieces
    }

    fn taken(slice: &mut SliceVerifier, pieces: &[Vec<u8>]) -> Result<Vec<u8>, BadPiece> {
        let mut out = Vec::new();
        for piece in pieces {
            let (_, begin) = slice.take(piece)?;
            out.extend_from_slice(&piece[begin..]);
        }
        Ok(out)
    }

    #[test]
    fn a_slice_is_the_encoding_of_bao() {
        use bao_tree::io::outboard::PostOrderMemOutboard;
        use bao_tree::{BlockSize, ChunkNum, ChunkRanges, io::sync::encode_ranges};
        for (len, range) in [
            (GROUP + 1, 0..2 * G),
            (5 * GROUP + 7, G..3 * G),
            (5 * GROUP + 7, 5 * G..6 * G),
            (16 * GROUP, 3 * G..4 * G),
            (16 * GROUP, 0..16 * G),
            (7, 0..G),
        ] {
            let bytes = content(len);
            let theirs = PostOrderMemOutboard::create(&bytes, BlockSize::from_chunk_log(6));
            let chunks = ChunkRanges::from(ChunkNum(range.start / 1024)..ChunkNum(range.end / 1024));
            let mut encoded = Vec::new();
            encode_ranges(&bytes, &theirs, &chunks, &mut encoded).unwrap();
            assert_eq!(pieces(&bytes, &tree(&bytes).1, &range).concat(), encoded, "{len} {range:?}");
        }
    }

    #[test]
    fn the_path_and_the_outboard_of_a_prefix_prove_all_of_it() {
        let bytes = content(11 * GROUP + 9);
        let ((root, outboard), size) = (tree(&bytes), bytes.len() as u64);
        let mut slice = SliceVerifier::new(root, size, &(0..size)).unwrap();
        let (mut hasher, mut written) = (TreeHasher::new(), Vec::new());
        for piece in pieces(&bytes, &outboard, &(0..size)) {
            let (at, begin) = slice.take(&piece).unwrap();
            hasher.update(&piece[begin..], &mut written);
            for step in SliceSteps::new(size, &(0..at + 1)) {
                let SliceStep::Node(node) = step else { continue };
                let (place, known) =
                    (node as usize..node as usize + NODE, slice.path().iter().find(|it| it.at == node));
                assert_eq!(known.map_or_else(|| &written[place.clone()], |it| &it.value), &outboard[place.clone()]);
            }
        }
    }

    #[test]
    fn an_empty_blob_has_no_pieces_and_one_root() {
        assert_eq!(SliceVerifier::new(root_of(b""), 0, &(0..G)).unwrap().due(), None);
        assert!(SliceVerifier::new(root_of(b"x"), 0, &(0..G)).is_none());
        assert_eq!(SliceSteps::new(0, &(0..G)).count(), 0);
    }

    #[test]
    fn what_lies_beyond_the_end_is_nothing() {
        assert_eq!(SliceSteps::new(10, &(G..2 * G)).count(), 0);
        assert_eq!(SliceVerifier::new(root_of(b"x"), 1, &(G..2 * G)).unwrap().take(b"x"), Err(BadPiece::Surplus));
        assert_eq!(SliceSteps::new(u64::MAX, &(u64::MAX - 1..u64::MAX)).count(), 49, "the deepest tree there is");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]
        #[test]
        fn what_was_sliced_comes_out_and_nothing_else(
            len in 1usize..9 * GROUP, from in 0u64..9, groups in 1u64..9, hit: prop::sample::Index, flip in 1u8..
        ) {
            let bytes = content(len);
            let (root, outboard) = tree(&bytes);
            prop_assert_eq!(outboard.len() as u64, outboard_len(len as u64));
            let range = from * G..(from + groups) * G;
            let mut pieces = pieces(&bytes, &outboard, &range);
            let mut slice = SliceVerifier::new(root, len as u64, &range).unwrap();
            let end = len.min(range.end as usize);
            let expected = &bytes[end.min(range.start as usize)..end];
            prop_assert_eq!(taken(&mut slice.clone(), &pieces).unwrap(), expected);
            if !pieces.is_empty() {
                let piece = hit.index(pieces.len());
                let at = hit.index(pieces[piece].len());
                pieces[piece][at] ^= flip;
                prop_assert!(matches!(taken(&mut slice, &pieces), Err(BadPiece::Bytes(_))));
            }
        }

        #[test]
        fn of_any_length_but_the_due_one_nothing_is_taken(len in 0usize..3 * GROUP, size in 1u64..4 * G) {
            let mut slice = SliceVerifier::new(root_of(b"y"), size, &(0..size)).unwrap();
            prop_assert!(slice.take(&vec![0; len]).is_err());
        }
    }
}
