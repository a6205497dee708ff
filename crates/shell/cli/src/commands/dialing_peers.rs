//! The peers that dial this cluster, and the addresses that they have for it.

use model::{PeeringState, Str, tenancy::DEFAULT};
use serde::{Deserialize, Serialize};

use crate::client::Client;
use crate::report::{Failure, ResultExt};

const CONTEXT: &str = "Error listing peerings";

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct DialingPeer {
    name: String,
    partition: String,
    pub(super) state: PeeringState,
    pub(super) confirmed_addresses: Vec<String>,
    pub(super) follows_addresses: bool,
    /// Empty unless this cluster is the dialer.
    #[serde(rename = "PeerID", skip_serializing)]
    peer_id: Str,
}

impl DialingPeer {
    /// Lists the peers by partition and name, including those that have yet to use their token.
    /// Fails if ACLs hide some, because a move would cut those off unnoticed.
    pub(super) async fn list(client: &Client) -> Result<Vec<Self>, Failure> {
        let request = client.get("/v1/peerings").query("details", "");
        let response = request.send_ok().await.context(CONTEXT)?;
        if let Some(notice) = client.acl_notice(&response) {
            return Err(Failure::new(format!("{CONTEXT}, which needs peering:read: {notice}")));
        }
        let mut peers: Vec<Self> = response.json().context(CONTEXT)?;
        peers.retain(|peer| peer.peer_id.is_empty() && peer.state.is_live());
        peers.sort_by(|a, b| (&a.partition, &a.name).cmp(&(&b.partition, &b.name)));
        Ok(peers)
    }

    pub(super) fn label(&self) -> String {
        match self.partition.as_str() {
            "" | DEFAULT => self.name.clone(),
            partition => format!("{partition}/{}", self.name),
        }
    }

    fn has(&self, address: &str) -> bool {
        self.follows_addresses
            && self.confirmed_addresses.iter().any(|it| it.eq_ignore_ascii_case(address))
    }
}

/// Names the first peers that have not confirmed `address`. Returns `None` if all have.
pub(super) fn lacking(peers: &[DialingPeer], address: &str) -> Option<String> {
    const MAX_NAMED: usize = 10;
    let mut names = peers.iter().filter(|peer| !peer.has(address)).map(DialingPeer::label);
    let named = names.by_ref().take(MAX_NAMED).collect::<Vec<_>>().join(", ");
    match names.count() {
        0 => (!named.is_empty()).then_some(named),
        more => Some(format!("{named} and {more} more")),
    }
}

#[test]
fn names_only_the_peers_without_the_address() {
    let rows = serde_json::json!([
        {"Name": "a", "ConfirmedAddresses": ["old:1", "new:1"], "FollowsAddresses": true},
        {"Name": "b", "ConfirmedAddresses": ["old:1"], "FollowsAddresses": true},
        {"Name": "c", "Partition": "team"},
        {"Name": "fixed", "ConfirmedAddresses": ["new:1"]},
    ]);
    let peers: Vec<DialingPeer> = serde_json::from_value(rows).unwrap();
    assert_eq!(lacking(&peers, "NEW:1").unwrap(), "b, team/c, fixed");
    assert_eq!(lacking(&peers[..2], "old:1"), None);
}
