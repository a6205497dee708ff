//! Packs items into Raft log entries of bounded size.

use state::MAX_IMPORT_BYTES;

/// Splits `items`, in order, into groups of at most [`MAX_IMPORT_BYTES`] as measured by
/// `item_size`. An oversized item gets a group of its own.
pub(super) fn pack<T>(
    items: impl IntoIterator<Item = T>,
    item_size: impl Fn(&T) -> usize,
) -> Vec<Vec<T>> {
    let mut groups: Vec<Vec<T>> = Vec::new();
    let mut budget = 0;
    for item in items {
        let bytes = item_size(&item);
        match groups.last_mut().filter(|_| bytes <= budget) {
            Some(group) => group.push(item),
            None => {
                groups.push(vec![item]);
                budget = MAX_IMPORT_BYTES;
            }
        }
        budget = budget.saturating_sub(bytes);
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packs_groups_up_to_size_limit() {
        let half = MAX_IMPORT_BYTES / 2;
        let sizes = |items: &[usize]| pack(items.to_vec(), |bytes| *bytes);
        assert_eq!(sizes(&[]), [[0_usize; 0]; 0]);
        assert_eq!(sizes(&[half, half, 1]), [vec![half, half], vec![1]]);
        assert_eq!(sizes(&[1, 3 * half, 1]), [vec![1], vec![3 * half], vec![1]]);
    }
}
