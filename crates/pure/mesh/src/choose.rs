//! Weighted random load balancing.

use crate::old_plan::{Endpoint, Upstream};

/// Picks a random endpoint among those for which `usable` returns `true`, with probability
/// proportional to its weight. `random` must be a fresh random number for each connection.
///
/// Returns the index of the endpoint's group and the endpoint, or `None` if no endpoint is usable.
pub fn choose(
    upstream: &Upstream,
    random: u64,
    usable: impl Fn(&Endpoint) -> bool,
) -> Option<(usize, &Endpoint)> {
    let usable_endpoints = || {
        let groups = upstream.endpoint_groups.iter().enumerate();
        let pairs = groups.flat_map(|(index, group)| {
            group.endpoints.iter().map(move |endpoint| (index, endpoint))
        });
        pairs.filter(|(_, endpoint)| usable(endpoint))
    };
    let sum: u64 = usable_endpoints().map(|(_, endpoint)| u64::from(endpoint.weight)).sum();
    let mut remaining = random.checked_rem(sum)?;
    usable_endpoints().find(|(_, endpoint)| {
        let weight = u64::from(endpoint.weight);
        let is_selected = remaining < weight;
        remaining = remaining.saturating_sub(weight);
        is_selected
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        old_plan::EndpointGroup,
        sidecar::{HostPort, UpstreamSpec},
    };

    fn upstream(weights: &[u16]) -> Upstream {
        let endpoint = |(port, weight): (u16, &u16)| Endpoint {
            address: "127.0.0.1".into(),
            port,
            weight: *weight,
        };
        let listen = HostPort { address: "127.0.0.1".into(), port: 1 };
        let group =
            |endpoints| EndpointGroup { sni: "x".into(), spiffe_ids: Vec::new(), endpoints };
        let (first, second) = weights.split_at(weights.len() / 2);
        Upstream {
            spec: UpstreamSpec::local("db", listen),
            endpoint_groups: vec![
                group((0..).zip(first).map(endpoint).collect()),
                group((100..).zip(second).map(endpoint).collect()),
            ],
            error: None,
        }
    }

    #[test]
    fn picks_endpoints_in_proportion_to_weight() {
        let upstream = upstream(&[1, 2, 3, 4]);
        let chosen = |random| choose(&upstream, random, |_| true).unwrap().1.port;
        let ports: Vec<u16> = (20..30).map(chosen).collect();
        assert_eq!(ports, [0, 1, 1, 100, 100, 100, 101, 101, 101, 101]);
    }

    #[test]
    fn picks_only_usable_endpoints() {
        let upstream = upstream(&[1, 2, 3, 4]);
        for random in [0, 7, u64::MAX] {
            let found = choose(&upstream, random, |endpoint| endpoint.port == 100).unwrap();
            assert_eq!(found.1.port, 100);
        }
        assert_eq!(choose(&upstream, 7, |_| false), None);
    }
}
