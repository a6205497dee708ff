//! Masks values that vary between runs: IDs, timestamps, certificates, tokens, versions, ports and
//! the working directory.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex::{Captures, Regex};

use crate::token;

/// Regular expressions for run-specific values, each with its placeholder. The order matters,
/// because a PEM certificate can contain text that matches later expressions.
static MASKS: LazyLock<Vec<(Regex, &'static str)>> = LazyLock::new(|| {
    let masks = [
        // The recorded Consul build printed no `Revision` line.
        (r"(?m)^Revision [0-9a-f]+\n", ""),
        (r"-----BEGIN [A-Z ]+-----[\s\S]*?-----END [A-Z ]+-----", "PEM"),
        (r"\b[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}\b", "UUID"),
        (
            r"\b[1-9]\d{3}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d| [+-]\d{4} [A-Z]+)",
            "TIME",
        ),
        (r"\b(?:[0-9a-f]{2}:){7,}[0-9a-f]{2}\b", "HEX"),
        (r"\bpri-\w+\.consul\.ca\.[0-9a-f]{8}\.consul\b", "CA-NAME"),
        (r"\b(v?)1\.\d+\.\d+(-?[a-z]+\d*)?\b", "${1}VERSION"),
        (r#"(?m)^(\s*"(?:Create|Modify)Index": )\d+"#, "${1}INDEX"),
        (r#"("(?:Create|Modify)Index":)\d+"#, "${1}INDEX"),
        (r"(?m)^((?:Create|Modify) Index: )\d+$", "${1}INDEX"),
        (r#"("LastHeartbeat":\s*)(?:null|"TIME")"#, "${1}SOONER-OR-LATER"),
        (r"(?m)^(Last Heartbeat: +)(?:<nil>|TIME)$", "${1}SOONER-OR-LATER"),
        (r#"(?m)^(\s*"(?:Prerelease|Revision)": )"\w*""#, "${1}TEXT"),
    ];
    let compile = |(pattern, mask)| (Regex::new(pattern).expect("valid regex"), mask);
    masks.into_iter().map(compile).collect()
});

/// Matches numbers that could be an agent's port.
static PORT_PATTERN: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\b\d{5}\b").expect("valid regex"));

/// Node IDs that are set in the agents' configuration. Unlike other UUIDs, each gets a distinct
/// placeholder.
const FIXED_NODE_IDS: [&str; 2] =
    ["11111111-1111-1111-1111-111111111111", "22222222-2222-2222-2222-222222222222"];

/// Maps the ports and working directory of a test run to those in the recording.
#[derive(Debug, Clone, Default)]
pub(crate) struct Normalizer {
    /// Map from actual ports to recorded ports.
    pub(crate) ports: BTreeMap<u16, u16>,
    /// Directory that appears as `DIR` in the recordings.
    pub(crate) dir: Option<String>,
}

impl Normalizer {
    /// Returns `text` with all run-specific values masked.
    pub(crate) fn mask(&self, text: &str) -> String {
        let mut masked = token::expand(text);
        if let Some(dir) = &self.dir {
            masked = masked.replace(dir, "DIR");
        }
        masked = PORT_PATTERN
            .replace_all(&masked, |found: &Captures<'_>| self.map_port_text(&found[0]))
            .into_owned();
        for (number, id) in FIXED_NODE_IDS.iter().enumerate() {
            masked = masked.replace(id, &format!("NODE-{}", number + 1));
        }
        // Newlines inside JSON strings appear as backslash escapes.
        for (pattern, mask) in MASKS.iter() {
            masked = pattern.replace_all(&masked, *mask).into_owned();
        }
        masked
    }

    /// Maps an actual port to the recorded one, and leaves other numbers unchanged.
    pub(crate) fn map_port(&self, number: u64) -> u64 {
        let recorded = u16::try_from(number).ok().and_then(|port| self.ports.get(&port));
        recorded.map_or(number, |port| u64::from(*port))
    }

    fn map_port_text(&self, digits: &str) -> String {
        let recorded = digits.parse().ok().and_then(|port| self.ports.get(&port));
        recorded.map_or_else(|| digits.to_owned(), u16::to_string)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mask_with_defaults(text: &str) -> String {
        Normalizer::default().mask(text)
    }

    #[test]
    fn masks_run_specific_values() {
        assert_eq!(mask_with_defaults("ID: 6453a2b1-8aa5-51b1-7d99-d17922300309."), "ID: UUID.");
        assert_eq!(
            mask_with_defaults("2026-11-22T21:06:14Z 2026-11-22T21:06:14.7+01:00"),
            "TIME TIME"
        );
        assert_eq!(
            mask_with_defaults("Last Send: 2026-11-22 21:06:14.123 +0000 UTC"),
            "Last Send: TIME"
        );
        assert_eq!(
            mask_with_defaults("-----BEGIN X KEY-----\nabc\n-----END X KEY-----\n"),
            "PEM\n"
        );
        assert_eq!(
            mask_with_defaults("a9:a3:d9:22:e7:b2:e4:b8 pri-p35idk7q.consul.ca.5090d317.consul"),
            "HEX CA-NAME"
        );
        assert_eq!(
            mask_with_defaults("1.22.0dev: v1.22.0-dev 1.22.0"),
            "VERSION: vVERSION VERSION"
        );
        assert_eq!(
            mask_with_defaults("{\n \"CreateIndex\": 7\n}\nModify Index: 8\n"),
            "{\n \"CreateIndex\": INDEX\n}\nModify Index: INDEX\n"
        );
    }

    #[test]
    fn preserves_deterministic_values() {
        let unchanged =
            "127.0.0.1:18503 0001-01-01T00:00:00Z 7f000001.addr.dc1.consul 10m 512MB CreateIndex";
        assert_eq!(mask_with_defaults(unchanged), unchanged);
        assert_eq!(mask_with_defaults("11111111-1111-1111-1111-111111111111"), "NODE-1");
    }

    #[test]
    fn maps_ports_and_dir_to_recorded_ones() {
        let normalizer =
            Normalizer { ports: [(12_345, 18_500)].into(), dir: Some("/tmp/x-7".into()) };
        assert_eq!(
            normalizer.mask("/tmp/x-7/alpha 127.0.0.1:12345 123456"),
            "DIR/alpha 127.0.0.1:18500 123456"
        );
        assert_eq!((normalizer.map_port(12_345), normalizer.map_port(12_346)), (18_500, 12_346));
    }
}
