//! The packet filters of the hosts.
//!
//! Only the gateways' hosts exchange packets between clusters, and the site accepts no connection
//! from outside. A partition drops packets at their destination, so the sender gets no error. The
//! load originates on each host's loopback interface, and reaches every agent during a partition.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use crate::node::{Cluster, Node};
use crate::testbed::Testbed;

const GOSSIP_PORT: u16 = 8301;

/// A source and a destination.
pub(crate) type Link = (Node, Node);

#[derive(Debug)]
pub(crate) struct Firewall<'a> {
    testbed: &'a Testbed,
    /// The links that faults have cut. The faults of both clusters may list the same link.
    blocked: Mutex<Vec<Link>>,
}

impl<'a> Firewall<'a> {
    pub(crate) fn start(testbed: &'a Testbed) -> Result<Self, String> {
        let firewall = Self { testbed, blocked: Mutex::default() };
        firewall.update(&links().collect::<Vec<_>>(), |_| {})?;
        Ok(firewall)
    }

    /// Drops the packets of `links`, and confirms with one of them that this has an effect.
    pub(crate) fn block(&self, links: &[Link]) -> Result<(), String> {
        self.update(links, |blocked| blocked.extend_from_slice(links))?;
        let Some(&(from, to)) = links.iter().find(|(_, to)| to.cluster != Cluster::Site) else {
            return Ok(());
        };
        let connection =
            self.testbed.host(from).connect(self.testbed.host(to).address, GOSSIP_PORT);
        connection.map_or(Ok(()), |_| Err(format!("{from} reaches {to} despite a partition")))
    }

    pub(crate) fn unblock(&self, links: &[Link]) -> Result<(), String> {
        self.update(links, |blocked| {
            for link in links {
                if let Some(index) = blocked.iter().position(|other| other == link) {
                    blocked.swap_remove(index);
                }
            }
        })
    }

    /// Applies `change`, and replaces the rules at the destinations of `links`.
    fn update(&self, links: &[Link], change: impl FnOnce(&mut Vec<Link>)) -> Result<(), String> {
        let mut blocked = self.blocked.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut blocked);
        for to in links.iter().map(|(_, to)| *to).collect::<BTreeSet<_>>() {
            let rule = |from: Node| {
                let address = self.testbed.host(from).address;
                Some(format!("-A INPUT -s {address} {}\n", action((from, to), &blocked)?))
            };
            let rules: String = Node::all().filter_map(rule).collect();
            let host = self.testbed.host(to);
            host.write("firewall.rules", &format!("*filter\n{rules}COMMIT\n"));
            let output =
                host.run("XTABLES_LOCKFILE=.xtables.lock iptables-restore <firewall.rules");
            if output.code != Some(0) {
                return Err(format!("iptables-restore on {to}: {}", output.text()));
            }
        }
        Ok(())
    }
}

/// Returns the links that carry packets while there is no partition.
pub(crate) fn links() -> impl Iterator<Item = Link> {
    let pairs = Node::all().flat_map(|from| Node::all().map(move |to| (from, to)));
    pairs.filter(|&(from, to)| from != to && is_routed((from, to)))
}

fn is_routed((from, to): Link) -> bool {
    from.cluster == to.cluster || (from.has_gateway() && to.has_gateway())
}

/// Returns the end of the rule for a link, if it needs one.
fn action(link: Link, blocked: &[Link]) -> Option<&'static str> {
    let (from, to) = link;
    if !is_routed(link) || blocked.contains(&link) {
        Some("-j DROP")
    } else if to.cluster == Cluster::Site && from.cluster != Cluster::Site {
        Some("-p tcp --syn -j DROP")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_gateways_connect_clusters_and_the_site_only_dials() {
        let [east, west, site] = Cluster::ALL.map(Cluster::client);
        let server = Cluster::East.first_server();
        for link in [(east, west), (site, east), (server, east)] {
            assert_eq!(action(link, &[]), None);
            assert_eq!(action(link, &[link]), Some("-j DROP"));
        }
        assert_eq!(action((west, east), &[(east, west)]), None);
        assert_eq!(action((west, server), &[]), Some("-j DROP"));
        assert_eq!(action((east, site), &[]), Some("-p tcp --syn -j DROP"));
    }
}
