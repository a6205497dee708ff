//! Classifies a cause as a fault, a risk or planned work, for `doctor` and `peering doctor`.

use std::time::Duration;

use model::{
    PeeringState,
    peering::{self, Diagnosis},
};

use crate::report::{Code, Status};

/// Time in which a restarted proxy or peering stream is expected to be connected again.
pub(crate) const RECONNECT_TIME: Duration = Duration::from_secs(60);

/// The condition that makes a cause worse than a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Basis {
    /// The cause itself, because no proxy would report the calls that it fails.
    Fault,
    /// Any calls that fail.
    Risk,
    /// Only this cluster's own calls that fail, because an operator chose it.
    Planned,
}

impl Basis {
    /// Classifies the finding about a group of calls.
    pub const fn of_calls(code: &Code) -> Self {
        match code {
            Code::NodeMaintenance
            | Code::ApplicationMaintenance
            | Code::SidecarMaintenance
            | Code::GatewayMaintenance
            | Code::DestinationUnregistered
            | Code::TermsSuspended
            | Code::TermsEnded
            | Code::PeeringEnded => Self::Planned,
            _ => Self::Risk,
        }
    }

    /// Classifies the finding about a peering. Its imports and exports may have no callers.
    pub fn of_peering(code: &Code) -> Self {
        match code {
            Code::InstancesUnhealthy
            | Code::EndpointsUnhealthy
            | Code::ExportUncallable
            | Code::ImportMissing
            | Code::PeeringProxiesCritical
            | Code::ReachFailed => Self::Risk,
            _ if Self::of_calls(code) == Self::Planned => Self::Planned,
            _ => Self::Fault,
        }
    }

    /// Returns the status of a cause without its calls.
    pub const fn alone(self, status: Status) -> Status {
        if matches!(self, Self::Fault) { status } else { at_most_warning(status) }
    }
}

pub(crate) const fn at_most_warning(status: Status) -> Status {
    if matches!(status, Status::Ok) { status } else { Status::Warning }
}

/// Returns `true` if a server's restart would explain why the peering has no stream. Its imports
/// are still served.
pub fn is_reconnecting(diagnosis: &Diagnosis) -> bool {
    use peering::Finding as Found;
    let is_brief = matches!(diagnosis.state, Some(PeeringState::Active | PeeringState::Failing))
        && diagnosis.broken_for_ms.is_some_and(|it| Duration::from_millis(it) < RECONNECT_TIME);
    let is_transient = |it: &Found| {
        matches!(
            it,
            Found::ConnectionRefused { .. }
                | Found::ConnectTimeout { .. }
                | Found::PeerStarting { .. }
                | Found::StreamLost { .. }
                | Found::LocalGatewayFailed { .. }
                | Found::DialerDisconnected
                | Found::NoMeshGateway
                | Found::Coded { is_broken: false, .. }
        )
    };
    diagnosis.verdict == peering::Verdict::Broken
        && is_brief
        && diagnosis.findings.iter().all(is_transient)
}
