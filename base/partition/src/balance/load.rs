//! Which partitions, or pieces of them, go where so that the workers have equal loads.
//!
//! The heaviest partitions go first, so that few tables lose their neighbours. A piece is cut off
//! the upper end of what is left of its partition.

/// A worker gives nothing away while it is no more than this share above the mean.
const TOLERANCE: f64 = 0.05;
/// A lighter piece, as a share of the mean, is not worth its move.
const PIECE_MIN: f64 = 0.1;

/// A partition that may move.
#[derive(Clone, PartialEq, Debug)]
pub struct Loaded {
    pub owner: usize,
    /// The loads between its possible split points, in the order of the keys.
    pub slices: Vec<f64>,
}

/// The slices of a partition from `first` on, without those of earlier pieces, go to a worker.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Piece {
    pub partition: usize,
    pub first: usize,
    pub load: f64,
    pub to: usize,
}

/// The pieces that even out `totals`, the workers' loads, which it brings up to date.
pub fn relieve(partitions: &[Loaded], totals: &mut [f64]) -> Vec<Piece> {
    let mean = totals.iter().sum::<f64>() / totals.len() as f64;
    let load = |partition: usize| partitions[partition].slices.iter().sum::<f64>();
    let (mut order, mut pieces): (Vec<usize>, _) = ((0..partitions.len()).collect(), Vec::new());
    order.sort_by(|one, other| load(*other).total_cmp(&load(*one)));
    for partition in order {
        let (owner, mut left) = (partitions[partition].owner, &partitions[partition].slices[..]);
        while totals[owner] > mean * (1.0 + TOLERANCE)
            && let Some(to) = (0..totals.len()).min_by(|a, b| totals[*a].total_cmp(&totals[*b]))
        {
            let wanted = (totals[owner] - mean).min(mean - totals[to]);
            let (first, load) = upper_end(left, wanted, totals[owner] - totals[to]);
            if load <= mean * PIECE_MIN {
                break;
            }
            pieces.push(Piece { partition, first, load, to });
            (totals[owner], totals[to]) = (totals[owner] - load, totals[to] + load);
            left = &left[..first];
        }
    }
    pieces
}

/// The first of the last slices whose load is nearest to `wanted`, and that load. It is below
/// `gap`, so that the move narrows the gap.
fn upper_end(slices: &[f64], wanted: f64, gap: f64) -> (usize, f64) {
    let (mut first, mut load) = (slices.len(), 0.0);
    while let Some(next) = slices[..first].last()
        && load + next < gap
        && (load == 0.0 || load + next / 2.0 <= wanted)
    {
        (first, load) = (first - 1, load + next);
    }
    (first, load)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn totals_of(partitions: &[Loaded], workers: usize) -> Vec<f64> {
        let mut totals = vec![0.0; workers];
        for partition in partitions {
            totals[partition.owner] += partition.slices.iter().sum::<f64>();
        }
        totals
    }

    fn highest(totals: &[f64]) -> f64 {
        totals.iter().copied().fold(0.0, f64::max)
    }

    #[test]
    fn one_partition_is_cut_once_for_each_other_worker() {
        let partitions = [Loaded { owner: 0, slices: vec![1.0; 128] }];
        let mut totals = totals_of(&partitions, 12);
        assert_eq!(relieve(&partitions, &mut totals).len(), 11);
        assert!(highest(&totals) <= 11.0, "{totals:?}");
    }

    #[test]
    fn a_lone_hot_key_stays_and_two_are_separated() {
        let hot = Loaded { owner: 0, slices: vec![100.0] };
        assert_eq!(relieve(std::slice::from_ref(&hot), &mut [100.0, 0.0, 0.0]), []);
        let pieces = relieve(&[hot.clone(), hot], &mut [200.0, 0.0, 0.0]);
        assert_eq!(pieces, [Piece { partition: 0, first: 0, load: 100.0, to: 1 }]);
    }

    proptest! {
        #[test]
        fn pieces_are_disjoint_and_never_raise_the_highest_load(
            described in prop::collection::vec(
                (0..5usize, prop::collection::vec((0..50u8).prop_map(f64::from), 1..20)),
                1..8,
            ),
        ) {
            let mut left: Vec<_> =
                described.into_iter().map(|(owner, slices)| Loaded { owner, slices }).collect();
            let before = totals_of(&left, 5);
            let mut totals = before.clone();
            for piece in relieve(&left.clone(), &mut totals) {
                let slices = left[piece.partition].slices.split_off(piece.first);
                prop_assert_eq!(slices.iter().sum::<f64>(), piece.load);
                prop_assert_ne!(left[piece.partition].owner, piece.to);
                left.push(Loaded { owner: piece.to, slices });
            }
            prop_assert_eq!(&totals_of(&left, 5), &totals);
            prop_assert!(highest(&totals) <= highest(&before));
        }
    }
}
