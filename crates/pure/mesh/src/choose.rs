//! Weighted load balancing over the healthy endpoints of a cluster.

use model::catalog::{Locality, Proximity};

use crate::plan::{Endpoint, EndpointList, Health, mix};

/// Picks a random healthy endpoint among those for which `usable` returns `true`, with probability
/// proportional to its weight. `random` must be a fresh random number for each connection.
pub(crate) fn choose(
    endpoints: &EndpointList,
    random: u64,
    usable: impl Fn(&Endpoint) -> bool,
) -> Option<&Endpoint> {
    // Fast path: pick among all healthy endpoints, because most are usable. If the pick is not, a
    // second, independent pick among the usable ones still respects their weights.
    let picked = endpoints.pick(random)?;
    if usable(picked) {
        return Some(picked);
    }
    let candidates = || healthy(endpoints).filter(|endpoint| usable(endpoint));
    let sum: u64 = candidates().map(|endpoint| u64::from(endpoint.weight)).sum();
    let mut remaining = mix(random).checked_rem(sum)?;
    candidates().find(|endpoint| {
        let weight = u64::from(endpoint.weight);
        let is_selected = remaining < weight;
        remaining = remaining.saturating_sub(weight);
        is_selected
    })
}

/// Like [`choose`], but by weighted rendezvous hashing: equal hashes pick the same endpoint in
/// every proxy, and the loss of an endpoint moves only the hashes that picked it.
pub(crate) fn choose_by_hash(
    endpoints: &EndpointList,
    hash: u64,
    usable: impl Fn(&Endpoint) -> bool,
) -> Option<&Endpoint> {
    let score = |endpoint: &Endpoint| {
        let mixed = endpoint.hash_key(hash);
        let uniform = (f64::from((mixed >> 32) as u32) + 0.5) / (f64::from(u32::MAX) + 1.0);
        -f64::from(endpoint.weight) / uniform.ln()
    };
    let candidates = healthy(endpoints).filter(|endpoint| usable(endpoint));
    let scored = candidates.map(|endpoint| (score(endpoint), endpoint));
    scored.max_by(|(a, _), (b, _)| a.total_cmp(b)).map(|(_, endpoint)| endpoint)
}

/// Like [`choose`], or [`choose_by_hash`] if there is a `hash`, among the usable endpoints that are
/// nearest to `caller`.
pub(crate) fn choose_nearest<'l>(
    endpoints: &'l EndpointList,
    caller: &Locality,
    hash: Option<u64>,
    random: u64,
    usable: impl Fn(&Endpoint) -> bool,
) -> Option<&'l Endpoint> {
    // Fast path: pick among all nearest endpoints, which needs no scan of the list. Most endpoints
    // are usable, so this usually succeeds.
    if hash.is_none()
        && let Some(picked) = endpoints.pick_nearest(caller, random).filter(|it| usable(it))
    {
        return Some(picked);
    }
    Proximity::NEAREST_FIRST.into_iter().find_map(|proximity| {
        let is_candidate = |it: &Endpoint| it.proximity(caller) == proximity && usable(it);
        match hash {
            Some(hash) => choose_by_hash(endpoints, hash, is_candidate),
            None => choose(endpoints, mix(random), is_candidate),
        }
    })
}

fn healthy(endpoints: &EndpointList) -> impl Iterator<Item = &Endpoint> {
    endpoints.iter().filter(|endpoint| endpoint.health == Health::Healthy)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoints(weights: &[u16]) -> Vec<Endpoint> {
        let endpoint = |(port, weight): (u16, &u16)| Endpoint {
            address: "127.0.0.1".into(),
            port,
            weight: *weight,
            health: Health::Healthy,
            locality: None,
        };
        (0..).zip(weights).map(endpoint).collect()
    }

    #[test]
    fn picks_endpoints_in_proportion_to_weight() {
        let endpoints = EndpointList::from(endpoints(&[1, 2, 3, 4]));
        let chosen = |random| choose(&endpoints, random, |_| true).unwrap().port;
        let ports: Vec<u16> = (20..30).map(chosen).collect();
        assert_eq!(ports, [0, 1, 1, 2, 2, 2, 3, 3, 3, 3]);
    }

    #[test]
    fn picks_only_healthy_and_usable_endpoints() {
        let mut endpoints = endpoints(&[1, 2, 3, 4]);
        endpoints[3].health = Health::Unhealthy;
        let endpoints = EndpointList::from(endpoints);
        for random in [0, 7, u64::MAX] {
            let is_usable = |endpoint: &Endpoint| endpoint.port >= 2;
            assert_eq!(choose(&endpoints, random, is_usable).unwrap().port, 2);
            assert_eq!(choose_by_hash(&endpoints, random, is_usable).unwrap().port, 2);
        }
        assert_eq!(choose(&endpoints, 7, |_| false), None);
    }

    #[test]
    fn leaves_a_zone_and_a_region_only_without_a_usable_endpoint() {
        let mut endpoints = endpoints(&[1, 10, 100]);
        let caller = Locality::checked("r", "a").unwrap();
        endpoints[0].locality = Some(caller.clone().into());
        endpoints[1].locality = Locality::checked("r", "b").map(Into::into);
        let endpoints = EndpointList::from(endpoints);
        for (random, first) in (0..30).zip((0..3_u16).cycle()) {
            for hash in [None, Some(random)] {
                let chosen =
                    choose_nearest(&endpoints, &caller, hash, random, |it| it.port >= first);
                assert_eq!(chosen.unwrap().port, first);
            }
        }
    }

    #[test]
    fn hashes_follow_weights_and_survive_the_loss_of_another_endpoint() {
        let endpoints = EndpointList::from(endpoints(&[1, 1, 2]));
        let rest: EndpointList = endpoints.iter().skip(1).cloned().collect();
        let mut counts = [0; 3];
        for hash in 0..4_000 {
            let before = choose_by_hash(&endpoints, hash, |_| true).unwrap().port;
            let after = choose_by_hash(&rest, hash, |_| true).unwrap().port;
            assert!(before == 0 || before == after);
            counts[usize::from(before)] += 1;
        }
        assert!(
            (850..1_150).contains(&counts[0]) && (1_800..2_200).contains(&counts[2]),
            "{counts:?}"
        );
    }
}
