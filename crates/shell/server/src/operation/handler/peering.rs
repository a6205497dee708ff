//! Handlers for peerings.

use model::{
    PeerName, Str, Tenancy,
    acl::{
        Access::{self, Read, Write},
        Permission, Required, Resource,
    },
    peering::group_in_meta,
};
use state::{Store, query::PeerGroupGet};

use super::{Handled, Handler, OperationRouter, Origin};
use crate::{
    forward::Effect,
    peers::operations::{
        AddPeerAccess, DeletePeering, DiagnosePeerings, DialFromGateways, Establish, GenerateToken,
        GrantPeerAccess, InquireOfPeer, RequestProof, RequirePeerGroups, RequirePeeringUpgrade,
        RetryPeering, delete_peering, diagnose_peerings, establish, generate_token,
        inquire_of_peer, request_proof, require_peering_upgrade, resolve_group, retry_peering,
    },
};

fn peering_permission(access: Access, partition: &Str) -> Required {
    Permission::unnamed(Resource::Peering, access, &Tenancy::of_partition(partition))
}

fn required_to_peer(store: &Store, partition: &Str, peer: &PeerName, sets_group: bool) -> Required {
    let status = store.query(&PeerGroupGet { partition: partition.clone(), name: peer.clone() });
    // A member's new token can put another cluster in its place, and so in its group. That of a
    // former member lifts the group's restrictions, like leaving the group.
    if sets_group || status.is_some_and(|it| it.group.is_some() || it.former_group_restricts) {
        model::peering::required_to_set_group(partition)
    } else {
        peering_permission(Write, partition)
    }
}

impl Handler for GenerateToken {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, store: &Store) -> Required {
        let sets_group = self.group.is_some() || group_in_meta(&self.meta).is_some();
        required_to_peer(store, &self.partition, &self.peer_name, sets_group)
    }

    async fn handle(mut self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        resolve_group(&leader.replica, &mut self.group, &self.meta).await?;
        generate_token(&leader.peerings, origin.request, self).await
    }
}

impl Handler for GrantPeerAccess {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, store: &Store) -> Required {
        Required::All(vec![self.token.permissions(store), self.required_permissions()])
    }

    async fn handle(mut self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        resolve_group(&leader.replica, &mut self.token.group, &self.token.meta).await?;
        self.run(&leader.peerings, origin.request).await
    }
}

impl Handler for AddPeerAccess {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, _: &Store) -> Required {
        self.required_permissions()
    }

    async fn handle(self, leader: &OperationRouter, _: Origin) -> Handled<Self> {
        self.run(&leader.peerings).await
    }
}

impl Handler for Establish {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, store: &Store) -> Required {
        let sets_group = self.group.is_some() || group_in_meta(&self.meta).is_some();
        required_to_peer(store, &self.partition, &self.peer_name, sets_group)
    }

    async fn handle(mut self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        resolve_group(&leader.replica, &mut self.group, &self.meta).await?;
        establish(&leader.peerings, origin.request, self).await
    }
}

impl Handler for RequirePeeringUpgrade {
    const EFFECT: Effect = Effect::None;

    fn permissions(&self, _: &Store) -> Required {
        peering_permission(Write, &self.partition)
    }

    async fn handle(self, leader: &OperationRouter, _: Origin) -> Handled<Self> {
        require_peering_upgrade(&leader.replica).await
    }
}

impl Handler for RequirePeerGroups {
    const EFFECT: Effect = Effect::None;

    fn permissions(&self, _: &Store) -> Required {
        model::peering::required_to_set_group(&self.partition)
    }

    async fn handle(self, leader: &OperationRouter, _: Origin) -> Handled<Self> {
        self.run(&leader.replica).await
    }
}

impl Handler for RequestProof {
    const EFFECT: Effect = Effect::None;

    fn permissions(&self, _: &Store) -> Required {
        // Checking the freshness of imported data requires only read access to the peering.
        peering_permission(Read, &self.partition)
    }

    async fn handle(self, leader: &OperationRouter, _: Origin) -> Handled<Self> {
        Ok(request_proof(&leader.peerings, &self))
    }
}

impl Handler for DiagnosePeerings {
    const EFFECT: Effect = Effect::None;

    fn permissions(&self, _: &Store) -> Required {
        self.required_permissions()
    }

    async fn handle(self, leader: &OperationRouter, _: Origin) -> Handled<Self> {
        diagnose_peerings(&leader.peerings, self).await
    }
}

impl Handler for InquireOfPeer {
    const EFFECT: Effect = Effect::None;

    fn permissions(&self, _: &Store) -> Required {
        self.required_permissions()
    }

    async fn handle(self, leader: &OperationRouter, _: Origin) -> Handled<Self> {
        Ok(inquire_of_peer(&leader.peerings, self).await)
    }
}

impl Handler for DialFromGateways {
    const EFFECT: Effect = Effect::None;

    fn permissions(&self, _: &Store) -> Required {
        self.required_permissions()
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        Ok(self.run(&leader.peerings, origin.host).await)
    }
}

impl Handler for RetryPeering {
    const EFFECT: Effect = Effect::None;

    fn permissions(&self, _: &Store) -> Required {
        peering_permission(Write, &self.partition)
    }

    async fn handle(self, leader: &OperationRouter, _: Origin) -> Handled<Self> {
        retry_peering(&leader.peerings, self).await
    }
}

impl Handler for DeletePeering {
    const EFFECT: Effect = Effect::Deduplicated;

    fn permissions(&self, _: &Store) -> Required {
        peering_permission(Write, &self.partition)
    }

    async fn handle(self, leader: &OperationRouter, origin: Origin) -> Handled<Self> {
        delete_peering(&leader.peerings, origin.request, self).await
    }
}
