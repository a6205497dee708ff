//! The `role` tag of a server, and warnings about the other members.
//!
//! Consul's leader adds every member with `role=consul` to Raft, and its agents spread their
//! requests over all of them. A server therefore advertises `role=node` while a Consul server is
//! alive. It does the same while it joins a pool whose members it has not seen yet. Proconsul
//! agents recognize a server by its `impl` and `port` tags, so they are not affected.
//!
//! A server that replaces one of Consul's always keeps its role. Consul would otherwise remove it
//! from its voters, and Consul's client agents and peers would forget it.

use model::member::{CLIENT_ROLE, Member, MemberStatus, Members, SERVER_ROLE, tag};
use parking_lot::Mutex;
use serf::{Serf, Tags};

/// Maximum number of checks in [`tag::FAILED_CHECKS`].
const MAX_FAILED_CHECKS: usize = 16;

#[derive(Debug)]
pub(super) struct Role {
    /// The configured tags.
    base: Tags,
    state: Mutex<State>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct State {
    /// Number of joins in progress.
    joins: usize,
    has_others: bool,
    /// A Consul server is alive, or was when this agent last saw another member.
    has_consul_server: bool,
    /// `true` if this server takes or took part in a migration, and so always advertises its role.
    keeps_role: bool,
    is_standby: bool,
    is_stale: bool,
    failed_checks: [Option<u32>; MAX_FAILED_CHECKS],
}

/// A join in progress.
pub(super) struct JoinGuard<'g> {
    role: &'g Role,
    serf: &'g Serf,
}

impl Role {
    /// `had_consul_server` describes the pool before the restart.
    pub(super) fn new(base: Tags, had_consul_server: bool, keeps_role: bool) -> Self {
        let state = State { has_consul_server: had_consul_server, keeps_role, ..State::default() };
        Self { base, state: Mutex::new(state) }
    }

    pub(super) fn tags(&self) -> Tags {
        self.state.lock().tags(&self.base)
    }

    pub(super) fn begin_join<'g>(&'g self, serf: &'g Serf) -> JoinGuard<'g> {
        self.change(serf, |state| state.joins += 1);
        JoinGuard { role: self, serf }
    }

    /// Updates the tags after every change of the members. Never returns.
    pub(super) async fn follow_members(&self, serf: &Serf) {
        let mut members = serf.members();
        while members.changed().await.is_ok() {
            self.update(serf);
        }
    }

    pub(super) fn set_standby(&self, serf: &Serf, is_standby: bool) {
        self.change(serf, |state| {
            state.is_standby = is_standby;
            state.keeps_role |= is_standby;
        });
    }

    pub(super) fn set_stale(&self, serf: &Serf, is_stale: bool) {
        self.change(serf, |state| state.is_stale = is_stale);
    }

    pub(super) fn set_failed_checks(&self, serf: &Serf, digests: &[u32]) {
        let digests = std::array::from_fn(|index| digests.get(index).copied());
        self.change(serf, |state| state.failed_checks = digests);
    }

    pub(super) fn update(&self, serf: &Serf) {
        self.change(serf, |_| ());
    }

    fn change(&self, serf: &Serf, change: impl FnOnce(&mut State)) {
        // The lock is held until the tags are set, so that changes apply in order.
        let mut state = self.state.lock();
        let before = *state;
        change(&mut state);
        let members = serf.members().borrow().clone();
        state.observe(&members);
        self.log_change(before, *state, serf.is_encrypted());
        let tags = state.tags(&self.base);
        if tags != before.tags(&self.base)
            && let Err(error) = serf.set_tags(tags)
        {
            tracing::error!(%error, "failed to update the gossip tags");
        }
    }

    fn log_change(&self, before: State, after: State, is_encrypted: bool) {
        if after.has_others && !before.has_others && !is_encrypted {
            tracing::warn!(
                "gossip is not encrypted, so any host that reaches ports.serf_lan can join or \
                 forge failures; set encrypt to a key from \"consul keygen\""
            );
        }
        let is_new = !before.has_consul_server || !before.has_others;
        match (is_server(&self.base), after.has_others && after.has_consul_server) {
            _ if after.keeps_role => {}
            (true, true) if is_new => tracing::warn!(
                "a HashiCorp Consul server is alive in the gossip pool; this server advertises \
                 role=node and stays out of that cluster until all Consul servers have stopped"
            ),
            (false, true) if is_new => tracing::warn!(
                "a HashiCorp Consul server is alive in the gossip pool; this agent uses only \
                 Proconsul servers"
            ),
            (true, false) if before.has_consul_server && !after.has_consul_server => {
                tracing::info!("no Consul server is alive; this server advertises role=consul");
            }
            _ => {}
        }
    }
}

impl Drop for JoinGuard<'_> {
    fn drop(&mut self) {
        self.role.change(self.serf, |state| state.joins -= 1);
    }
}

impl State {
    fn observe(&mut self, members: &Members) {
        self.has_others = members.len() > 1;
        if self.has_others {
            self.has_consul_server = has_consul_server(members);
        }
    }

    fn tags(self, base: &Tags) -> Tags {
        let mut tags = base.clone();
        tags.extend(self.is_stale.then(|| (tag::STALE.into(), "1".into())));
        let failed: Vec<_> =
            self.failed_checks.iter().flatten().map(|it| format!("{it:08x}")).collect();
        if !failed.is_empty() {
            tags.insert(tag::FAILED_CHECKS.into(), failed.join(",").into());
        }
        if self.keeps_role {
            tags.extend(self.is_standby.then(|| (tag::STANDBY.into(), "1".into())));
        } else if is_server(base)
            && (self.has_consul_server || (self.joins > 0 && !self.has_others))
        {
            tags.insert(tag::ROLE.into(), CLIENT_ROLE.into());
            tags.extend(self.has_consul_server.then(|| (tag::STANDBY.into(), "1".into())));
        }
        tags
    }
}

fn is_server(tags: &Tags) -> bool {
    tags.get(tag::ROLE).is_some_and(|role| &**role == SERVER_ROLE)
}

pub(super) fn has_consul_server(members: &Members) -> bool {
    let is_live = |member: &Member| member.status == MemberStatus::Alive;
    members.values().any(|member| is_live(member) && member.is_consul_server())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn tags(pairs: &[(&str, &str)]) -> Tags {
        pairs.iter().map(|&(name, value)| (name.into(), value.into())).collect()
    }

    #[test]
    fn server_hides_from_living_consul_servers_and_unknown_pools() {
        let own = tags(&[("role", "consul"), ("impl", "proconsul"), ("port", "8300")]);
        let role = |mut state: State, others: &[(&Tags, MemberStatus)]| {
            let all = [(&own, MemberStatus::Alive)].into_iter().chain(others.iter().copied());
            let members = all.enumerate().map(|(number, (tags, status))| {
                let name = number.to_string().into();
                let address = ([127, 0, 0, 1], 1).into();
                let member = Member { name, address, tags: tags.clone(), status, versions: [0; 6] };
                (member.name.clone(), Arc::new(member))
            });
            state.observe(&Arc::new(members.collect()));
            let tags = state.tags(&own);
            (tags["role"].to_string(), tags.contains_key(tag::STANDBY))
        };
        let consul = tags(&[("role", "consul")]);
        let idle = State::default();
        let joining = State { joins: 1, ..idle };
        let restarted = State { has_consul_server: true, ..idle };
        assert_eq!(role(idle, &[]), ("consul".into(), false));
        assert_eq!(role(joining, &[]), ("node".into(), false));
        assert_eq!(role(joining, &[(&own, MemberStatus::Alive)]), ("consul".into(), false));
        assert_eq!(role(idle, &[(&consul, MemberStatus::Alive)]), ("node".into(), true));
        for is_standby in [true, false] {
            let migrating = State { keeps_role: true, is_standby, ..joining };
            assert_eq!(
                role(migrating, &[(&consul, MemberStatus::Alive)]),
                ("consul".into(), is_standby)
            );
        }
        assert_eq!(role(restarted, &[]), ("node".into(), true));
        assert_eq!(role(restarted, &[(&consul, MemberStatus::Failed)]), ("consul".into(), false));
    }
}
