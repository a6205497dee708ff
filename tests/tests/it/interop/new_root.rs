//! The acceptor rotates its CA root while the dialer is down. The dialer reconnects with only the
//! old root and learns the new one.

use super::{Clusters, Pair};
use crate::peers::connect_in_the_end;

for_each_pair!(story);

const CONFIGURATION: &str = "/v1/connect/ca/configuration";
/// CA configuration with a different key size, which triggers a root rotation.
const OTHER_KEY: &str = r#"{"Provider": "consul", "Config": {"PrivateKeyBits": 384}}"#;

fn story(pair: Pair) {
    let Some(Clusters { pair, generator, mut dialer }) = pair.start("new-root") else { return };
    generator.export(&["web"]);
    generator.register("web", 80);
    connect_in_the_end(&generator, &dialer);
    dialer.see_imported("web", "passing");

    dialer.agent.process.signal("STOP").unwrap();
    generator.ask("PUT", CONFIGURATION, OTHER_KEY);
    let roots = generator.ask("GET", "/v1/connect/ca/roots", "");
    assert_eq!(roots["Roots"].as_array().map(Vec::len), Some(2), "{roots}");
    dialer = dialer.kill_and_restart();

    generator.register("late", 81);
    generator.export(&["web", "late"]);
    dialer.see_imported("late", "passing");
    dialer.see("/v1/peering/to-alpha", "both roots", |peering| {
        peering["PeerCAPems"].as_array().is_some_and(|roots| roots.len() == 2)
    });
    Clusters { pair, generator, dialer }.nobody_panicked();
}
