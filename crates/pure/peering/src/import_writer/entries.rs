//! Packs items into Raft log entries of bounded size.

use state::MAX_IMPORT_BYTES;

/// Splits `items`, in order, into groups of at most [`MAX_IMPORT_BYTES`] as measured by `bytes_of`.
/// An oversized item gets a group of its own.
pub(super) fn packed<T>(
    items: impl IntoIterator<Item = T>,
    bytes_of: impl Fn(&T) -> usize,
) -> Vec<Vec<T>> {
    let mut groups: Vec<Vec<T>> = Vec::new();
    let mut room = 0;
    for item in items {
        let bytes = bytes_of(&item);
        match groups.last_mut().filter(|_| bytes <= room) {
            Some(group) => group.push(item),
            None => {
                groups.push(vec![item]);
                room = MAX_IMPORT_BYTES;
            }
        }
        room = room.saturating_sub(bytes);
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packs_groups_up_to_size_limit() {
        let half = MAX_IMPORT_BYTES / 2;
        let sizes = |items: &[usize]| packed(items.to_vec(), |bytes| *bytes);
        assert_eq!(sizes(&[]), [[0_usize; 0]; 0]);
        assert_eq!(sizes(&[half, half, 1]), [vec![half, half], vec![1]]);
        assert_eq!(sizes(&[1, 3 * half, 1]), [vec![1], vec![3 * half], vec![1]]);
    }
}
