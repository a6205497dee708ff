//! Weighted random load balancing.

use crate::plan::{Endpoint, Upstream};

/// Picks a `usable` endpoint with probability proportional to its weight. `random` must be a fresh
/// random number for each connection.
///
/// Returns the index of the endpoint's group in the upstream and the endpoint, or `None` if none is
/// usable.
pub fn choose(
    upstream: &Upstream,
    random: u64,
    usable: impl Fn(&Endpoint) -> bool,
) -> Option<(usize, &Endpoint)> {
    let all = || {
        let callees = upstream.callees.iter().enumerate();
        let pairs =
            callees.flat_map(|(index, callee)| callee.endpoints.iter().map(move |e| (index, e)));
        pairs.filter(|(_, endpoint)| usable(endpoint))
    };
    let sum: u64 = all().map(|(_, endpoint)| u64::from(endpoint.weight)).sum();
    let mut remaining = random.checked_rem(sum)?;
    all().find(|(_, endpoint)| {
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
        plan::EndpointGroup,
        sidecar::{Listen, UpstreamSpec},
    };

    fn upstream(weights: &[u16]) -> Upstream {
        let endpoint = |(port, weight): (u16, &u16)| Endpoint {
            address: "127.0.0.1".into(),
            port,
            weight: *weight,
        };
        let listen = Listen { address: "127.0.0.1".into(), port: 1 };
        let callee = |endpoints| EndpointGroup { sni: "x".into(), ids: Vec::new(), endpoints };
        let (first, second) = weights.split_at(weights.len() / 2);
        Upstream {
            spec: UpstreamSpec::plain("db", listen),
            callees: vec![
                callee((0..).zip(first).map(endpoint).collect()),
                callee((100..).zip(second).map(endpoint).collect()),
            ],
            obstacle: None,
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
