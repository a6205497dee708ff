//! The setting that enables peering on an agent.

/// Value of `peering.enabled`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeeringEnabled {
    /// Disabled, unless the state already has peerings, in which case it is enabled with a warning.
    Unset,
    /// `peering { enabled = true }`, or dev mode.
    On,
    /// `peering { enabled = false }`: disabled regardless of existing peerings.
    Off,
}
