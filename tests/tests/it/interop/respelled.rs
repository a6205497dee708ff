//! Tests that a peer can still reach an exported service after the case of its name changes.

use serde_json::json;

use super::Pairing;

for_each_pair!(scenario);

fn scenario(pair: Pairing) {
    let clusters = pair.start("respelled");
    clusters.connect();
    for (exporter, importer) in clusters.proconsul_sides() {
        exporter.register("web", 8080);
        let sidecar = json!({"Node": "vm", "Address": "192.0.2.7", "Service": {
            "Kind": "connect-proxy", "Service": "web-sidecar-proxy", "Port": 21_000,
            "Proxy": {"DestinationServiceName": "web"},
        }});
        exporter.request_json("PUT", "/v1/catalog/register", &sidecar.to_string());
        let proxies = format!("/v1/health/connect/web?peer={}", importer.peer);
        for name in ["web", "Web", "WEB"] {
            exporter.export(&[name]);
            // Wait for the full sync first. An importer that wrongly drops the proxy would still
            // list it briefly before the sync completes.
            exporter.assert_synced();
            let id = format!("{name}-sidecar-proxy-instance-0");
            importer.wait_for(&proxies, &id, |rows| rows[0]["Service"]["ID"] == *id);
        }
    }
    clusters.assert_no_panics();
}
