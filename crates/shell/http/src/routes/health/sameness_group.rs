//! `?sameness-group=` on the health endpoints: failover between a group's members, or with
//! `?all-members` the healthy instances of all of them.

use std::collections::BTreeMap;

use model::{CheckServiceNode, CheckStatus, Scope, Str};
use state::query::{GroupInstances, GroupMode, MemberInstances};

use super::{MISSING_SERVICE, filter_instances};
use crate::{
    call::{Call, peer_meta::PeeringLookup, read::ReadResult},
    error::HttpError,
    response::reply::Reply,
    routes::query_counters::{health_counters, record_lookup},
};

const DISCONNECTED_WARNING: &str = "these instances are from disconnected peers, so their health \
                                    may be outdated; run `consul peering doctor`";

type FilteredMember = MemberInstances<Vec<CheckServiceNode>>;

/// A request for a service's instances in a sameness group.
pub(super) struct GroupLookup<'c> {
    call: &'c Call,
    group: &'c str,
    mode: GroupMode,
}

impl<'c> GroupLookup<'c> {
    /// Parses the parameters. Returns `None` if the request names no group.
    pub(super) fn requested(call: &'c Call) -> Result<Option<Self>, HttpError> {
        let all_members = call.flag_param("all-members")?;
        let mode = if all_members { GroupMode::AllMembers } else { GroupMode::Failover };
        match call.params.value("sg").or_else(|| call.params.value("sameness-group")) {
            None if all_members => Err(HttpError::bad_request(
                "?all-members requires a sameness group; add ?sameness-group=NAME",
            )),
            None => Ok(None),
            Some(group) if call.peer().is_empty() => Ok(Some(Self { call, group, mode })),
            Some(_) => {
                Err(HttpError::bad_request("peer-name and sameness-group are mutually exclusive"))
            }
        }
    }

    pub(super) async fn reply(&self, connect: bool) -> Result<Reply, HttpError> {
        let call = self.call;
        let tenancy = call.tenancy()?;
        let home = Scope::local(&tenancy.partition);
        let query = GroupInstances {
            tenancy,
            group: self.group.to_ascii_lowercase().into(),
            service: call.required_suffix(MISSING_SERVICE)?.into(),
            connect,
            tags: call.params.all("tag").map(Str::from).collect(),
        };
        let ReadResult { result, meta } = call.read_with_central_config(query).await?;
        let Some(members) = result.value() else {
            return Ok(Reply::from(self.unknown_group(&home)).with_meta(&meta));
        };
        let mut members = self.select(self.filter(members).await?);
        // Only the nodes of the request's own partition have comparable coordinates.
        if let Some(near) = call.distance_sorter()?
            && let Some(local) = members.iter_mut().find(|member| member.scope == home)
        {
            near.sort(&mut local.instances, |instance| &instance.node.node).await?;
            members.sort_by_key(|member| member.scope != home);
        }
        let instances: Vec<CheckServiceNode> =
            members.iter_mut().flat_map(|member| std::mem::take(&mut member.instances)).collect();
        record_lookup(call, health_counters(connect), instances.len());
        let shape = if self.mode == GroupMode::Failover { "failover" } else { "all-members" };
        let serialize = async { call.serialize_json(&instances) };
        let body = call.cached_json_unless_near(result.encodings(), shape, serialize).await?;
        let mut reply = body.with_meta(&meta);
        if members.iter().any(|member| member.is_disconnected) {
            reply = reply.with_warning(DISCONNECTED_WARNING);
        }
        match members.as_slice() {
            [only] if !only.scope.is_local() => {
                PeeringLookup::new(call, only.scope.clone()).add_headers(reply, &meta).await
            }
            _ => Ok(reply),
        }
    }

    /// Applies the request's filters, and drops the members that have no instance left.
    async fn filter(&self, members: &[MemberInstances]) -> Result<Vec<FilteredMember>, HttpError> {
        // One pass over all members keeps `?filter=` within the budget of a single request.
        let all = members.iter().flat_map(|member| member.instances.iter()).cloned().collect();
        let mut by_scope: BTreeMap<Scope, Vec<CheckServiceNode>> = BTreeMap::new();
        for instance in filter_instances(self.call, all).await? {
            let scope = Scope::peer(&instance.node.partition, &instance.node.peer_name);
            by_scope.entry(scope).or_default().push(instance);
        }
        let remaining = members.iter().filter_map(|member| {
            let (scope, instances) = by_scope.remove_entry(&member.scope)?;
            Some(MemberInstances { scope, is_disconnected: member.is_disconnected, instances })
        });
        Ok(remaining.collect())
    }

    fn select(&self, mut members: Vec<FilteredMember>) -> Vec<FilteredMember> {
        let mut selected = self.mode.select(&members, |rows| rows.iter().any(is_healthy));
        match self.mode {
            // If no member has a healthy instance, return failing instances, as any health query
            // does, so that the service does not appear to be absent.
            GroupMode::Failover if selected.is_empty() => {
                selected = self.mode.select(&members, |_| true);
            }
            GroupMode::Failover => {}
            GroupMode::AllMembers => {
                for member in &mut members {
                    member.instances.retain(is_healthy);
                }
            }
        }
        let numbered = members.into_iter().enumerate();
        numbered.filter(|(position, _)| selected.contains(position)).map(|(_, row)| row).collect()
    }

    fn unknown_group(&self, home: &Scope) -> HttpError {
        HttpError::not_found(format!(
            "sameness group {:?} does not exist in partition {:?}; list the groups with `consul \
             config list -kind sameness-group`",
            model::sanitize_name(self.group),
            home.partition,
        ))
    }
}

fn is_healthy(instance: &CheckServiceNode) -> bool {
    matches!(instance.status(), CheckStatus::Passing | CheckStatus::Warning)
}
