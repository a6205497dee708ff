//! Compares the map with that of the standard library.

use std::{cell::Cell, collections::BTreeMap};

use proptest::{collection, test_runner::TestRunner};

use super::*;

thread_local! {
    /// Small by default, so that the crate's tests build deep trees.
    static TEST_FANOUT: Cell<usize> = const { Cell::new(4) };
}

pub(super) fn fanout() -> usize {
    TEST_FANOUT.get()
}

/// Returns the height of a subtree, whose nodes must be at least half full and equally deep.
fn height(node: &Node<usize>) -> usize {
    assert!(node.width() <= fanout());
    let Node::Branch(children) = node else { return 0 };
    assert!(children.iter().all(|(_, child)| child.width() >= fanout() / 2));
    let heights: Vec<usize> = children.iter().map(|(_, child)| height(child)).collect();
    assert!(heights.iter().all(|other| *other == heights[0]));
    heights[0] + 1
}

#[test]
fn every_version_equals_a_standard_map() {
    compare_with_standard_map(120);
}

#[test]
fn every_version_equals_a_standard_map_at_the_fanout_of_the_product() {
    TEST_FANOUT.set(FANOUT);
    compare_with_standard_map(600);
}

fn compare_with_standard_map(key_count: usize) {
    let max_height = Cell::new(0);
    let keys: Vec<Key> = (0..key_count).map(|number| Key::of(&[&format!("{number:03}")])).collect();
    let steps =
        collection::vec((0..4_u8, collection::vec(0..key_count, 0..key_count * 3 / 4)), 1..7);
    let result = TestRunner::default().run(&steps, |mut steps| {
        steps.push((3, (0..key_count).collect()));
        let mut map = KeyMap::default();
        let mut expected = BTreeMap::new();
        for (value, (action, numbers)) in steps.into_iter().enumerate() {
            let before = (map.clone(), expected.clone());
            let entries = numbers.iter().map(|at| (keys[*at].clone(), value));
            match action {
                0 => {
                    map.extend(entries.clone());
                    expected.extend(entries);
                }
                1 => {
                    let mut merged: BTreeMap<Key, usize> = entries.collect();
                    let sorted: Vec<_> = merged.clone().into_iter().collect();
                    let named: Vec<_> = merged.keys().map(|key| (key.clone(), key)).collect();
                    let mut common = 0;
                    map.for_common(&named, |key, stored| {
                        assert_eq!(expected.get(*key), Some(stored));
                        common += 1;
                    });
                    merged.append(&mut expected);
                    assert_eq!(merged.len() + common, sorted.len() + map.len());
                    map.merge(sorted);
                    expected = merged;
                }
                _ => entries.for_each(|(key, _)| {
                    assert_eq!(map.get_mut(&key), expected.get_mut(&key));
                    assert_eq!(map.remove(&key), expected.remove(&key));
                }),
            }
            max_height.set(max_height.get().max(height(&map.root)));
            assert_eq!(map.len(), expected.len());
            // A snapshot writes this length before the rows.
            let mut rest = map.iter();
            assert_eq!(usize::from(rest.next().is_some()) + rest.len(), expected.len());
            assert!(map.iter().eq(&expected) && before.0.iter().eq(&before.1));
            for key in keys.iter().skip(value).step_by(5) {
                assert_eq!(map.get(key), expected.get(key));
                assert_eq!(map.get_prev(key), expected.range::<Key, _>(..=key).next_back());
                assert!(map.range_from(key).take(9).eq(expected.range::<Key, _>(key..).take(9)));
            }
        }
        Ok(())
    });
    result.unwrap();
    assert!(max_height.get() >= 2, "no branch was split");
}

#[test]
fn clone_equals_its_original_until_it_is_written() {
    let key = Key::of(&["a"]);
    let mut map = KeyMap::default();
    map.insert(key.clone(), 1);
    let mut copy = map.clone();
    assert!(copy.ptr_eq(&map));
    *copy.get_mut(&key).unwrap() = 2;
    assert!(!copy.ptr_eq(&map));
    assert_eq!([map.get(&key), copy.get(&key)], [Some(&1), Some(&2)]);
}
