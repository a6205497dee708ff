//! The tunnels of a peering, as `consul peering read` prints them.

use model::peering::{GatewayTunnels, TunnelRole, TunnelSummary};
use serde::Deserialize;

use crate::client::Response;
use crate::output::terminal::escape_cell;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Details {
    tunnel: Option<TunnelSummary>,
}

/// Returns the tunnels in a peering that was read with `?details`.
pub(super) fn summary(response: &Response) -> Option<TunnelSummary> {
    response.json::<Details>().ok()?.tunnel
}

pub(super) fn format(summary: &TunnelSummary) -> String {
    let role = match summary.role {
        TunnelRole::Hub => "from the outbound-only peer",
        TunnelRole::Site => "to the peer",
        TunnelRole::OneWay => "none; the peering is one-way, and exports nothing",
    };
    let mut text = format!("Tunnels:      {role}\n");
    if let Some(problem) = summary.problem {
        text += &format!("    Problem: {problem}\n");
    }
    text.extend(summary.gateways.iter().map(format_gateway));
    text
}

fn format_gateway(GatewayTunnels { node, id, is_used, status }: &GatewayTunnels) -> String {
    let mut line = format!("    {} on {}: ", escape_cell(id), escape_cell(node));
    line += if *is_used { "up" } else { "down" };
    let Some(status) = status else { return line + ", no report\n" };
    line += &format!(", {} open", status.tunnels);
    if let Some(micros) = status.round_trip_micros {
        line += &format!(", round trip {}.{} ms", micros / 1_000, micros % 1_000 / 100);
    }
    if let Some(error) = &status.last_error {
        let label = if error.is_resolved { "earlier error" } else { "error" };
        line += &format!(", {label}: {}", escape_cell(&error.detail));
    }
    line + "\n"
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn shows_each_gateway_with_its_round_trip_and_last_error() {
        let status = json!({
            "Tunnels": 2, "RoundTripMicros": 12_345,
            "LastError": {"Detail": "the proxy refused", "IsResolved": true},
        });
        let summary = json!({"Role": "site", "Gateways": [
            {"Node": "a", "ID": "edge", "IsUsed": true, "Status": status},
            {"Node": "b", "ID": "edge", "IsUsed": false},
        ]});
        assert_eq!(
            super::format(&serde_json::from_value(summary).unwrap()),
            "Tunnels:      to the peer\n    \
             edge on a: up, 2 open, round trip 12.3 ms, earlier error: the proxy refused\n    \
             edge on b: down, no report\n"
        );
    }
}
