//! Status badges. Every badge has an icon, a label and a color, so no status is conveyed by color
//! alone.

use askama::{Template, filters::HtmlSafe};
use model::{
    PeeringState,
    import_quota::{LimitUsage, QuotaStatus},
};
use troubleshoot::topology::Health;

use crate::data::PeerRow;

/// The severity of a status, which selects its color.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    /// Neutral tone, used for statuses that are neither good nor bad.
    None,
    Ok,
    Warn,
    Bad,
    /// Tone for an intention's action (allow or deny), which is configuration rather than a health
    /// status.
    Rule,
}

/// A status badge.
#[derive(Clone, Copy, Debug, Template)]
#[template(
    source = r##"<span class="state"{{ tone.attribute() }}><svg{% if is_wide %} class="link"{% endif %} aria-hidden="true"><use href="#i-{{ icon }}"/></svg>{{ word }}</span>"##,
    ext = "html"
)]
pub(crate) struct Badge {
    pub(crate) tone: Tone,
    pub(crate) icon: &'static str,
    pub(crate) word: &'static str,
    is_wide: bool,
}

impl HtmlSafe for Badge {}

impl Tone {
    /// Returns the `data-tone` attribute, which needs no escaping.
    const fn attribute(self) -> askama::filters::Safe<&'static str> {
        askama::filters::Safe(match self {
            Self::None => "",
            Self::Ok => r#" data-tone="ok""#,
            Self::Warn => r#" data-tone="warn""#,
            Self::Bad => r#" data-tone="bad""#,
            Self::Rule => r#" data-tone="rule""#,
        })
    }

    /// Returns the sort key that puts the most severe status first.
    pub(crate) const fn sort_key(self) -> u8 {
        match self {
            Self::Bad => 0,
            Self::Warn => 1,
            Self::None | Self::Rule => 2,
            Self::Ok => 3,
        }
    }

    /// Returns the value of the `data-tone` attribute.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Ok => "ok",
            Self::Warn => "warn",
            Self::Bad => "bad",
            Self::Rule => "rule",
        }
    }
}

impl Badge {
    /// Creates a badge with a square icon, for health and setup steps.
    pub(crate) const fn small(tone: Tone, icon: &'static str, word: &'static str) -> Self {
        Self { tone, icon, word, is_wide: false }
    }

    /// Creates a badge with a wide icon, for peerings and intentions.
    pub(crate) const fn wide(tone: Tone, icon: &'static str, word: &'static str) -> Self {
        Self { tone, icon, word, is_wide: true }
    }

    /// Returns the badge for a peering's state.
    pub(crate) fn peer(peer: &PeerRow) -> Self {
        match peer.blocker().map(|finding| finding.code.group()) {
            Some(troubleshoot::report::Group::Tunnel) => {
                return Self::wide(Tone::Bad, "link-failing", "No tunnel");
            }
            Some(_) => return Self::wide(Tone::Warn, "link-ended", "Suspended"),
            None => {}
        }
        match peer.state {
            PeeringState::Active if peer.is_degraded() => {
                Self::wide(Tone::Warn, "link-degraded", "Degraded")
            }
            PeeringState::Active => Self::wide(Tone::Ok, "link-active", "Active"),
            PeeringState::Failing => Self::wide(Tone::Bad, "link-failing", "Failing"),
            PeeringState::Terminated => Self::wide(Tone::Warn, "link-ended", "Terminated"),
            PeeringState::Pending => Self::wide(Tone::None, "link-pending", "Pending"),
            PeeringState::Establishing => {
                Self::wide(Tone::None, "link-establishing", "Establishing")
            }
            PeeringState::Deleting => Self::wide(Tone::None, "link-deleting", "Deleting"),
        }
    }

    /// Returns the badge of an import quota that needs attention.
    pub(crate) fn quota(quota: &QuotaStatus) -> Option<Self> {
        if quota.rejected.is_some() {
            Some(Self::small(Tone::Bad, "critical", "Exceeded"))
        } else if quota.throttled {
            Some(Self::small(Tone::Warn, "warning", "Throttled"))
        } else {
            let is_low = quota.limit_usage().iter().any(LimitUsage::is_nearly_full);
            is_low.then(|| Self::small(Tone::Warn, "warning", "80% or more used"))
        }
    }

    /// Returns the badge of a service whose worst check has `status`. It is critical only if no
    /// instance is healthy.
    pub(crate) const fn service(status: Health, has_healthy_instance: bool) -> Self {
        match status {
            Health::Critical if has_healthy_instance => Self::small(Tone::Warn, "half", "Degraded"),
            _ => Self::health(Some(status)),
        }
    }

    /// Returns the Stale badge if the node's agent cannot update its checks. A critical badge is
    /// kept, because a critical check keeps calls away even when it is stale.
    pub(crate) fn or_stale(self, is_stale: bool) -> Self {
        if is_stale && self.tone != Tone::Bad {
            Self::small(Tone::Warn, "unknown", "Stale")
        } else {
            self
        }
    }

    /// Returns the sort key that puts the most severe status first: Degraded precedes Warning.
    pub(crate) const fn sort_key(self) -> (u8, &'static str) {
        (self.tone.sort_key(), self.word)
    }

    /// Returns the badge for a health status; `None` is shown as unknown.
    pub(crate) const fn health(health: Option<Health>) -> Self {
        match health {
            Some(Health::Unchecked) => Self::small(Tone::None, "unknown", "No checks"),
            Some(Health::Passing) => Self::small(Tone::Ok, "passing", "Passing"),
            Some(Health::Warning) => Self::small(Tone::Warn, "warning", "Warning"),
            Some(Health::Critical) => Self::small(Tone::Bad, "critical", "Critical"),
            None => Self::small(Tone::None, "unknown", "Unknown"),
        }
    }
}
