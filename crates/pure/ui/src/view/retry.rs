//! The button that makes a dialer reconnect without waiting for its backoff.

use askama::{Template, filters::HtmlSafe};
use model::PeeringState;

use crate::{
    context::RenderContext,
    data::{PeerRow, UiAction},
    url,
};

#[derive(Clone, Debug, Template)]
#[template(
    source = r#"{% if let Some(permission) = missing_permission %}<span class="soft">Retrying needs <code>{{ permission }}</code></span>{% else %}<button class="btn" type="button" data-retry="{{ api_path }}">Retry now</button>{% endif %}"#,
    ext = "html"
)]
pub(super) struct RetryButton {
    api_path: String,
    missing_permission: Option<String>,
}

impl HtmlSafe for RetryButton {}

impl RetryButton {
    /// Returns the button if this cluster dials the peer and is not connected.
    pub(super) fn for_peer(context: &RenderContext<'_>, peer: &PeerRow) -> Option<Self> {
        let is_down = matches!(peer.state, PeeringState::Failing | PeeringState::Establishing);
        (peer.is_dialer && is_down).then(|| {
            let path = format!("/v1/peering/retry/{}", url::encode_segment(&peer.name));
            Self {
                api_path: context.partition_api_path(&path),
                missing_permission: context.missing_permission(UiAction::ManagePeerings),
            }
        })
    }
}
