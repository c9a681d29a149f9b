//! The covering relation between versions: reachability in a graph that may have cycles, over list indexes.
//!
//! Edges lead from a version to those it follows. Hashes alone allow no cycle. An author that lies or was rolled back
//! closes one by writing, at a lower position, a record that follows its own at a higher position. All versions of a
//! cycle cover the same versions, but not each other. A rolled-back author repairs that: see `hidden`.

/// The result for one node of the graph.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Covered {
    /// Whether it is a head: valid, and no valid node that passes its guard reaches it without being reached.
    pub(super) head: bool,
    /// Whether it lies on a cycle.
    pub(super) circular: bool,
}

/// The epochs of a valid node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Epochs {
    /// The epoch it was written in.
    pub(super) own: u32,
    /// The lowest epoch from which it can be covered.
    pub(super) guard: u32,
}

/// The heads among nodes `0..edges.len()`. A void node has no epochs.
pub(super) fn heads(edges: &[Vec<usize>], valid: &[Option<Epochs>]) -> Vec<Covered> {
    let circles = circles(edges);
    let mut found = vec![Covered::default(); edges.len()];
    // For each node, the greatest epoch of the valid nodes that reach it.
    let mut reached_from: Vec<Option<u32>> = vec![None; edges.len()];
    // Each component comes after all that it reaches, so in reverse order everything that covers it is handled first.
    for circle in circles.iter().rev() {
        let above = circle.iter().filter_map(|&node| reached_from[node]).max();
        let passed_on = circle.iter().filter_map(|&node| valid[node]).map(|epochs| epochs.own).max().max(above);
        for &node in circle {
            let head = valid[node].is_some_and(|epochs| above.is_none_or(|above| above < epochs.guard));
            found[node] = Covered { head, circular: circle.len() > 1 };
        }
        // This also marks the component itself, which no longer matters.
        for &next in circle.iter().flat_map(|&node| &edges[node]) {
            reached_from[next] = reached_from[next].max(passed_on);
        }
    }
    found
}

/// Returns the strongly connected components, each after every one it reaches (Tarjan 1972). Iterative, because an
/// author can make a chain arbitrarily long.
pub(super) fn circles(edges: &[Vec<usize>]) -> Vec<Vec<usize>> {
    const UNSEEN: usize = usize::MAX;
    let mut order = vec![UNSEEN; edges.len()];
    let mut low = vec![0; edges.len()];
    let mut waiting = vec![false; edges.len()];
    let (mut stack, mut found, mut count) = (Vec::new(), Vec::new(), 0);
    for root in 0..edges.len() {
        let mut path: Vec<(usize, usize)> = Vec::new();
        if order[root] == UNSEEN {
            path.push((root, 0));
        }
        while let Some((node, next)) = path.pop() {
            if next == 0 {
                (order[node], low[node], waiting[node]) = (count, count, true);
                count += 1;
                stack.push(node);
            } else {
                low[node] = low[node].min(low[edges[node][next - 1]]);
            }
            let mut at = next;
            let mut deeper = None;
            while let Some(&to) = edges[node].get(at) {
                at += 1;
                if order[to] == UNSEEN {
                    deeper = Some(to);
                    break;
                } else if waiting[to] {
                    low[node] = low[node].min(order[to]);
                }
            }
            if let Some(to) = deeper {
                path.push((node, at));
                path.push((to, 0));
            } else if low[node] == order[node] {
                let mut circle = Vec::new();
                while let Some(member) = stack.pop() {
                    waiting[member] = false;
                    circle.push(member);
                    if member == node {
                        break;
                    }
                }
                found.push(circle);
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A literal implementation of the definition.
    fn by_definition(edges: &[Vec<usize>], valid: &[Option<Epochs>]) -> Vec<Covered> {
        let count = edges.len();
        let mut reaches = vec![vec![false; count]; count];
        for (from, row) in reaches.iter_mut().enumerate() {
            let mut open = edges[from].clone();
            while let Some(node) = open.pop() {
                if !row[node] {
                    row[node] = true;
                    open.extend(&edges[node]);
                }
            }
        }
        let passes = |u: usize, v: usize| valid[u].zip(valid[v]).is_some_and(|(u, v)| u.own >= v.guard);
        let is_covered = |v: usize| (0..count).any(|u| passes(u, v) && reaches[u][v] && !reaches[v][u]);
        let of = |v: usize| Covered { head: valid[v].is_some() && !is_covered(v), circular: reaches[v][v] };
        (0..count).map(of).collect()
    }

    #[test]
    fn a_long_chain_needs_no_stack() {
        let edges: Vec<Vec<usize>> = (0..200_000).map(|n: usize| n.checked_sub(1).into_iter().collect()).collect();
        let found = heads(&edges, &vec![Some(Epochs { own: 0, guard: 0 }); edges.len()]);
        assert_eq!(found.iter().position(|node| node.head), Some(199_999));
        assert_eq!(found.iter().filter(|node| node.head).count(), 1);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(1024))]
        #[test]
        fn heads_are_as_defined(
            pairs in proptest::collection::vec((0_usize..9, 0_usize..9), 0..24),
            valid in proptest::collection::vec(proptest::option::of((0..3_u32, 0..3_u32)), 9),
        ) {
            let valid: Vec<_> = valid.iter().map(|node| node.map(|(own, guard)| Epochs { own, guard })).collect();
            let mut edges = vec![Vec::new(); 9];
            for (from, to) in pairs {
                if from != to {
                    edges[from].push(to);
                }
            }
            let found = heads(&edges, &valid);
            prop_assert_eq!(&found, &by_definition(&edges, &valid));
            prop_assert_eq!(found.iter().any(|node| node.head), valid.iter().any(Option::is_some));
        }
    }
}
