//! Resolves the consumers of an export, including sameness groups, to peers and partitions.

use std::collections::BTreeMap;

use model::{
    Str,
    config_entry::{Consumer, Entries, ExportedService, GroupMember, SamenessGroup},
};

use crate::Reader;

/// A resolver for the exports of one partition. It reads each sameness group once.
pub(super) struct ConsumerResolver<'r, 's> {
    reader: &'r Reader<'s>,
    partition: &'r str,
    groups: BTreeMap<Str, Vec<GroupMember>>,
}

impl<'r, 's> ConsumerResolver<'r, 's> {
    pub(super) const fn new(reader: &'r Reader<'s>, partition: &'r str) -> Self {
        Self { reader, partition, groups: BTreeMap::new() }
    }

    /// Returns the peers and partitions that consume `export`, possibly with repetitions.
    pub(super) fn members(&mut self, export: &ExportedService) -> Vec<GroupMember> {
        let reader = self.reader;
        let home = self.partition;
        let mut members = Vec::new();
        for Consumer { peer, partition, sameness_group } in &export.consumers {
            if sameness_group.is_empty() {
                members.push(GroupMember { peer: peer.clone(), partition: partition.clone() });
                continue;
            }
            let group = self.groups.entry(sameness_group.clone()).or_insert_with(|| {
                let group = reader.sameness_group(home, sameness_group);
                let members = group.into_iter().flat_map(SamenessGroup::all_members);
                members.filter(|member| *member.partition != *home).collect()
            });
            members.extend_from_slice(group);
        }
        members
    }
}
