//! Tells a partition or namespace from an earlier one of the same name.

use serde::{Deserialize, Serialize};

use crate::{Namespace, Partition, Str, tenancy::DEFAULT};

/// An observation of a namespace. The default namespace stands for its partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenancyVersion {
    /// Digest of the cluster and its last restore. Indexes compare only within one history.
    pub history: Str,
    /// Index up to which the observation includes every change of a tenancy.
    pub index: u64,
    /// `None` if the tenancy is missing or being deleted.
    pub create_index: Option<u64>,
}

impl TenancyVersion {
    /// Returns the value of `create_index` for the stored rows.
    pub fn create_index_of(partition: &Partition, namespace: &Namespace) -> Option<u64> {
        let is_partition = &*namespace.name == DEFAULT;
        let index = if is_partition { partition.create_index } else { namespace.create_index };
        (partition.deleted_at.is_none() && namespace.deleted_at.is_none()).then_some(index)
    }

    /// Returns `true` if the tenancy that `earlier` saw was deleted, even if it exists again. A
    /// lagging server, a restore and a new cluster prove nothing: agents must refill the catalog.
    pub fn proves_deletion_of(&self, earlier: &Self) -> bool {
        self.history == earlier.history
            && self.create_index != earlier.create_index
            && earlier.create_index.is_some_and(|created| self.index > created)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_state_of_the_same_history_proves_a_deletion() {
        let earlier = TenancyVersion { history: "a".into(), index: 12, create_index: Some(10) };
        for (history, index, create_index, expected) in [
            ("a", 20, None, true),
            ("a", 20, Some(20), true),
            ("a", 20, Some(10), false),
            ("a", 9, None, false),
            ("a", 9, Some(3), false),
            ("restored", 20, None, false),
        ] {
            let seen = TenancyVersion { history: history.into(), index, create_index };
            assert_eq!(seen.proves_deletion_of(&earlier), expected, "{seen:?}");
        }
    }
}
