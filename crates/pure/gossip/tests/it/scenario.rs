//! Steps and observations that the simulated scenarios share.

use std::time::Duration;

use gossip::{Config, Notice, Output};
use model::member::MemberStatus;

use crate::network::{Network, config};

impl Network {
    /// Returns a converged pool of the members `n0`, `n1` and so on.
    pub(crate) fn converged(size: usize, seed: u64) -> Self {
        Self::converged_with(size, seed, |_| ())
    }

    pub(crate) fn converged_with(size: usize, seed: u64, adjust: impl Fn(&mut Config)) -> Self {
        let mut network = Self::new(seed);
        for index in 0..size {
            let mut config = config(&format!("n{index}"), index as u64, index);
            adjust(&mut config);
            network.start(config);
            network.join(index, 0);
            network.run_for(Duration::from_millis(300));
        }
        network.wait(40, Self::is_all_alive);
        network.seconds(3);
        network.hosts.iter_mut().for_each(|host| host.log.clear());
        network
    }

    pub(crate) fn seconds(&mut self, seconds: u64) {
        self.run_for(Duration::from_secs(seconds));
    }

    /// Runs until `condition` holds, for at most `seconds` of virtual time.
    #[track_caller]
    pub(crate) fn wait(&mut self, seconds: u64, condition: impl Fn(&Self) -> bool) {
        let deadline = self.now + Duration::from_secs(seconds);
        while !condition(self) {
            assert!(self.now < deadline, "the condition did not hold within {seconds} s");
            self.run_for(Duration::from_millis(100));
        }
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = &gossip::Pool> {
        self.hosts.iter().filter(|host| host.is_running).map(|host| &host.pool)
    }

    /// Returns `true` if all running members list `name` with this status.
    pub(crate) fn agrees(&self, name: &str, status: Option<MemberStatus>) -> bool {
        self.running().all(|pool| pool.member(name).map(|member| member.status) == status)
    }

    /// Returns `true` if all running members list each other as alive, with the current address.
    pub(crate) fn is_all_alive(&self) -> bool {
        self.running().map(gossip::Pool::config).all(|config| {
            self.running().all(|pool| {
                pool.member(&config.name).is_some_and(|member| {
                    (member.status, member.address, &member.tags)
                        == (MemberStatus::Alive, config.address, &config.tags)
                })
            })
        })
    }

    pub(crate) fn outputs(&self) -> impl Iterator<Item = &Output> {
        self.hosts.iter().flat_map(|host| &host.log).map(|(_, output)| output)
    }

    pub(crate) fn has_seen(&self, status: MemberStatus) -> bool {
        self.outputs().any(|output| matches!(output, Output::Member(m) if m.status == status))
    }

    pub(crate) fn has_suspicion(&self) -> bool {
        self.outputs().any(|output| matches!(output, Output::Notice(Notice::Suspected { .. })))
    }

    pub(crate) fn kill(&mut self, host: usize) {
        self.hosts[host].is_running = false;
        let name = self.hosts[host].pool.config().name.clone();
        self.wait(40, |network| network.agrees(&name, Some(MemberStatus::Failed)));
    }

    /// Starts a member and lets it join host 0. Returns its index.
    pub(crate) fn add(&mut self, config: Config) -> usize {
        let host = self.start(config);
        self.join(host, 0);
        host
    }
}
