//! Resolves the consumers of an export, including both kinds of group, to peers and partitions.
//! A suspended peer consumes nothing, which withdraws its exports, gateway chains and trust.

use std::collections::BTreeMap;

use model::{
    PeerName, Str,
    config_entry::{Consumer, Entries, ExportedService, GroupMember, SamenessGroup},
    peering::referenced_group,
};

use crate::{Reader, peer_groups};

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
        let mut members = self.listed_members(export);
        members.retain(|it| it.peer.is_local() || !self.is_suspended(&it.peer));
        members
    }

    /// Like [`Self::members`], but includes suspended peers.
    pub(super) fn listed_members(&mut self, export: &ExportedService) -> Vec<GroupMember> {
        let mut members = Vec::new();
        for Consumer { peer, partition, sameness_group } in &export.consumers {
            if let Some(group) = referenced_group(peer) {
                let peers = peer_groups::members(self.reader, self.partition, group);
                members.extend(peers.iter().map(GroupMember::peer));
            } else if sameness_group.is_empty() {
                members.push(GroupMember { peer: peer.clone(), partition: partition.clone() });
            } else {
                members.extend_from_slice(self.group(sameness_group));
            }
        }
        members
    }

    /// Returns the peer names of [`Self::listed_members`], without expanding peer groups.
    pub(super) fn named_peers(&mut self, export: &ExportedService) -> Vec<PeerName> {
        let mut peers = Vec::new();
        for Consumer { peer, sameness_group, .. } in &export.consumers {
            if sameness_group.is_empty() {
                peers.push(peer.clone());
            } else {
                peers.extend(self.group(sameness_group).iter().map(|it| it.peer.clone()));
            }
        }
        peers
    }

    /// Returns `true` if `peer` is among [`Self::members`], without copying them.
    pub(super) fn has_peer(&mut self, export: &ExportedService, peer: &str) -> bool {
        let is_listed = export.consumers.iter().any(|consumer| {
            if let Some(group) = referenced_group(&consumer.peer) {
                peer_groups::group_of(self.reader, self.partition, peer).as_deref() == Some(group)
            } else if consumer.sameness_group.is_empty() {
                &*consumer.peer == peer
            } else {
                self.group(&consumer.sameness_group).iter().any(|member| &*member.peer == peer)
            }
        });
        is_listed && !self.is_suspended(peer)
    }

    fn is_suspended(&self, peer: &str) -> bool {
        self.reader.is_suspended(self.partition, peer)
    }

    fn group(&mut self, name: &Str) -> &[GroupMember] {
        let reader = self.reader;
        let home = self.partition;
        self.groups.entry(name.clone()).or_insert_with(|| {
            let group = reader.sameness_group(home, name);
            let members = group.into_iter().flat_map(SamenessGroup::all_members);
            members.filter(|member| *member.partition != *home).collect()
        })
    }
}
