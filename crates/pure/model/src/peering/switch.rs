//! The setting that enables peering on an agent.

/// Value of `peering.enabled`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeeringEnabled {
    /// The setting is absent. Peering is enabled, with a warning, only if the state store already
    /// has peerings.
    Unset,
    /// Peering is enabled by `peering { enabled = true }` or by dev mode.
    On,
    /// Peering is disabled by `peering { enabled = false }`, even if peerings exist.
    Off,
}
