//! The setting that enables peering on an agent.

/// Value of `peering.enabled`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeeringEnabled {
    /// The setting is absent. Peering is disabled, unless the state store already has peerings. In
    /// that case peering is enabled with a warning.
    Unset,
    /// `peering { enabled = true }`, or dev mode.
    On,
    /// `peering { enabled = false }`: disabled regardless of existing peerings.
    Off,
}
