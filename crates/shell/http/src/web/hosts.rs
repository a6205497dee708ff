//! Reads the hosts that left or were removed, and the join tokens, for the overview.

use model::{
    Caller, Str, Tenancy,
    acl::{Access, Permission, Resource},
    member::{Member, MemberStatus},
};
use server::{ReadOptions, RpcError};
use state::query::{HostList, JoinTokenList};
use ui::report::Hosts;

use crate::{api::HttpApi, error::HttpError};

pub(super) async fn read(api: &HttpApi, caller: &Caller, partition: &Str) -> Hosts {
    let cluster = api.agent().cluster();
    let tenancy = Tenancy::of_partition(partition);
    let is_listed = |member: &&Member| {
        let node = Permission::named(Resource::Node, Access::Read, &tenancy, &member.name);
        member.status == MemberStatus::Left
            && member.partition() == &**partition
            && cluster.require(caller, &node).is_ok()
    };
    let members = api.agent().pool().members();
    let members = members.values().map(|member| &**member);
    let left = members.filter(is_listed).map(|member| member.name.clone()).collect();
    let mut hosts = Hosts { left, records: Ok(Vec::new()), tokens: Ok(Vec::new()) };
    // Hosts join with a token only in a cluster with ACLs.
    if !cluster.acls_enabled() {
        return hosts;
    }
    let access = &api.agent().startup_config().http_access;
    hosts.records = if access.blocks(b"/v1/cluster/hosts") {
        Err(HttpError::blocked().text)
    } else {
        let query = HostList { partition: partition.clone() };
        let read = cluster.query(caller, &query, ReadOptions::default()).await;
        read.map(|read| read.result.into_value()).map_err(describe)
    };
    hosts.tokens = if access.blocks(b"/v1/cluster/join-tokens") {
        Err(HttpError::blocked().text)
    } else {
        let query = JoinTokenList { partition: partition.clone() };
        let read = cluster.query(caller, &query, ReadOptions::default()).await;
        read.map(|read| read.result.into_value()).map_err(describe)
    };
    hosts
}

fn describe(error: RpcError) -> String {
    if error.is_denial() { "they need acl:read.".to_owned() } else { HttpError::from(error).text }
}
