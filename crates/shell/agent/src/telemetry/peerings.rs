//! Per-peering gauges. `healthy` and `exported_services` have Consul's names and labels; the other
//! gauges are Proconsul extensions.

use model::{
    Caller, PeeringState, Timestamp,
    import_quota::{LimitUsage, QuotaOverview},
    peering::{Freshness, Period, StoredPeering, TunnelRole},
    tenancy::{ALL_PARTITIONS, DEFAULT},
};
use server::ClusterClient;
use state::query;

use super::gauges::{Gauge, Labels};

/// Collects the gauges of all peerings, or none if the query fails, as when peering is disabled.
pub(super) async fn collect_peering_gauges(cluster: &ClusterClient) -> Vec<Gauge> {
    let query = query::PeeringList { partition: ALL_PARTITIONS.into() };
    // Query as the agent rather than as the caller. Reading metrics, including the peer names in
    // them, is authorized separately and needs no peering permission.
    let options = server::ReadOptions::STALE;
    let Ok(response) = cluster.query(&Caller::Agent, &query, options).await else {
        return Vec::new();
    };
    let rows = response.result.value();
    let mut gauges: Vec<_> =
        rows.iter().flat_map(|row| peering_gauges(row, response.now)).collect();
    if !gauges.is_empty()
        && let Ok(quota) = cluster.query(&Caller::Agent, &query::ImportQuotaGet, options).await
    {
        gauges.push(total_quota_gauge(quota.result.value()));
    }
    gauges
}

fn total_quota_gauge(overview: &QuotaOverview) -> Gauge {
    let value = used_percent(&overview.total_usage.against_total(overview.config.total));
    Gauge { name: "peering.quota.total_used_percent".to_owned(), value, labels: Labels::new() }
}

/// Returns the usage of the fullest limit, or 0 if there is none.
fn used_percent(limits: &[LimitUsage]) -> u64 {
    limits.iter().map(|it| it.used.saturating_mul(100) / it.limit.max(1)).max().unwrap_or(0)
}

fn peering_gauges(row: &StoredPeering, now: Timestamp) -> Vec<Gauge> {
    let peering = &row.peering;
    let mut labels = Labels::from([
        ("peer_name", peering.name.to_string()),
        ("peer_id", peering.id.to_string()),
    ]);
    if &*peering.partition != DEFAULT {
        labels.push(("partition", peering.partition.to_string()));
    }
    let count = |number: usize| u64::try_from(number).unwrap_or(u64::MAX);
    let live = row.live.as_ref();
    let proved_at = live.and_then(|live| match live.freshness {
        Some(Freshness::Verified { at, .. }) => Some(at),
        _ => live.unverified_since,
    });
    let seconds_since_proof =
        proved_at.map(|at| now.0.saturating_sub(at.0).max(0).cast_unsigned() / 1_000_000_000);
    let status = &peering.stream_status;
    let quota = live.and_then(|live| live.import_quota.as_deref());
    let rejected = quota.map(|quota| quota.rejected.as_ref().map_or(0, |it| it.service_count));
    let terms = live.and_then(|live| live.terms.as_deref());
    let periods = [terms.map(|terms| terms.period()), live.map(|live| live.peer_period)];
    let periods = periods.into_iter().flatten().filter(|it| *it != Period::default());
    let suspended = periods.clone().map(|period| u64::from(period.suspended)).max();
    let end = periods.filter_map(|period| period.ends_at).min();
    let seconds_until_end =
        end.map(|at| at.0.saturating_sub(now.0).max(0).cast_unsigned() / 1_000_000_000);
    let tunnel = live.and_then(|live| live.tunnel.as_deref());
    let tunnel = tunnel.filter(|tunnel| tunnel.role != TunnelRole::OneWay);
    let values = [
        ("healthy", Some(u64::from(peering.state == PeeringState::Active))),
        ("pending", Some(u64::from(peering.state == PeeringState::Pending))),
        ("exported_services", Some(count(status.exported_services.len()))),
        ("imported_services", Some(count(status.imported_services.len()))),
        ("reconnects", live.map(|live| live.reconnects)),
        ("seconds_since_proof", seconds_since_proof),
        ("suspended", suspended),
        ("tunnel_up", tunnel.map(|tunnel| u64::from(tunnel.problem.is_none()))),
        ("seconds_until_end", seconds_until_end),
        ("imported_instances", quota.map(|quota| quota.usage.instances)),
        ("imported_bytes", quota.map(|quota| quota.usage.bytes)),
        ("quota.max_instances", quota.and_then(|quota| quota.limits.max_instances)),
        ("quota.max_bytes", quota.and_then(|quota| quota.limits.max_bytes)),
        ("quota.used_percent", quota.map(|quota| used_percent(&quota.limit_usage()))),
        ("quota.rejected_services", rejected),
        ("quota.throttled", quota.map(|quota| u64::from(quota.throttled))),
    ];
    let gauge = |(name, value): (&str, Option<u64>)| {
        let name = format!("peering.{name}");
        value.map(|value| Gauge { name, value, labels: labels.clone() })
    };
    values.into_iter().filter_map(gauge).collect()
}

#[cfg(test)]
mod tests {
    use model::peering::LiveStatus;
    use serde_json::json;

    use super::*;

    fn gauge_values(row: &StoredPeering) -> Vec<(String, u64)> {
        let gauges = peering_gauges(row, Timestamp::from_millis(10_000));
        let short = |name: &str| name.trim_start_matches("peering.").to_owned();
        gauges.iter().map(|gauge| (short(&gauge.name), gauge.value)).collect()
    }

    #[test]
    fn a_peering_without_a_stream_is_not_healthy_and_has_no_proof() {
        let mut row: StoredPeering =
            serde_json::from_value(json!({"peering": {"ID": "1", "Name": "east"}})).unwrap();
        let entry = |name: &str, value| (name.to_owned(), value);
        row.peering.state = PeeringState::Pending;
        let stored = [
            entry("healthy", 0),
            entry("pending", 1),
            entry("exported_services", 0),
            entry("imported_services", 0),
        ];
        assert_eq!(gauge_values(&row), stored);
        row.peering.state = PeeringState::Active;
        row.peering.stream_status.imported_services = vec!["web".into()];
        let seconds_since_proof =
            Freshness::Verified { at: Timestamp::from_millis(4_000), index: 3 };
        row.live = Some(LiveStatus {
            freshness: Some(seconds_since_proof),
            reconnects: 2,
            ..LiveStatus::default()
        });
        let expected = [
            entry("healthy", 1),
            entry("pending", 0),
            entry("exported_services", 0),
            entry("imported_services", 1),
            entry("reconnects", 2),
            entry("seconds_since_proof", 6),
        ];
        assert_eq!(gauge_values(&row), expected);
    }

    #[test]
    fn reports_the_earlier_end_a_suspension_and_a_missing_tunnel() {
        let live = json!({
            "terms": {"EndsAt": "1970-01-01T00:01:00Z"},
            "peer_period": {"Suspended": true, "EndsAt": "1970-01-01T00:02:00Z"},
            "synced": true,
            "tunnel": {"Role": "hub", "Problem": "no-tunnel", "Gateways": []},
        });
        let row = json!({"peering": {"ID": "1", "Name": "east"}, "live": live});
        let values = gauge_values(&serde_json::from_value(row).unwrap());
        assert!(values.contains(&("seconds_until_end".to_owned(), 50)), "{values:?}");
        assert!(values.contains(&("suspended".to_owned(), 1)), "{values:?}");
        assert!(values.contains(&("tunnel_up".to_owned(), 0)), "{values:?}");
    }

    #[test]
    fn new_leader_reports_a_lower_bound_of_the_proof_age() {
        let mut row: StoredPeering =
            serde_json::from_value(json!({"peering": {"ID": "1", "Name": "east"}})).unwrap();
        let unverified_since = Some(Timestamp::from_millis(3_000));
        row.live = Some(LiveStatus { unverified_since, ..LiveStatus::default() });
        assert!(gauge_values(&row).contains(&("seconds_since_proof".to_owned(), 7)));
    }
}
