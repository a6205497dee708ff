//! Names the peers that a command affects.

use model::tenancy::DEFAULT;
use serde_json::Value;

use crate::output::terminal::escape_line;

/// Describes the rows of `/v1/peerings`, which are `None` if they could not be read. Returns `None`
/// if no peering is live.
pub(super) fn describe(peerings: Option<&[Value]>) -> Option<String> {
    let Some(peerings) = peerings else { return Some("any peer".to_owned()) };
    let live =
        peerings.iter().filter(|it| it["State"] != "DELETING" && it["State"] != "TERMINATED");
    let names = live.map(|peering| {
        let name = peering["Name"].as_str().unwrap_or_default();
        match peering["Partition"].as_str() {
            None | Some("" | DEFAULT) => name.to_owned(),
            Some(partition) => format!("{partition}/{name}"),
        }
    });
    let names = escape_line(&names.collect::<Vec<_>>().join(", "));
    (!names.is_empty()).then(|| format!("each peer ({names})"))
}

#[test]
fn names_live_peers_and_assumes_some_if_they_are_unknown() {
    let rows = [
        serde_json::json!({"Name": "old", "State": "TERMINATED"}),
        serde_json::json!({"Name": "east", "State": "ACTIVE", "Partition": "default"}),
        serde_json::json!({"Name": "west", "State": "FAILING", "Partition": "team"}),
    ];
    assert_eq!(describe(Some(&rows[..])).unwrap(), "each peer (east, team/west)");
    assert_eq!(describe(Some(&rows[..1])), None);
    assert_eq!(describe(None).unwrap(), "any peer");
}
