//! The audience of a finding that an agent reports about itself, besides the operators.
//!
//! [`crate::doctor::visibility`] applies it. It does not restrict the findings of traces, of the
//! survey of the mesh or about the quorum, whose facts are filtered before they are evaluated.

/// The part of the cluster that a finding describes, which decides who learns of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    /// The agent. It concerns the hosts of the agent's partition.
    Node,
    /// Like `Node`, but a fault of a server affects every partition.
    Shared,
    /// Like `Node`, but a fault of a server may fail the calls of any team in its partition.
    Calls,
    /// Like `Calls`, but in any partition, which the finding must state.
    Lookup,
    /// Agents of any partition.
    Pool,
    /// A count across all partitions, of which the survey of the mesh reports each one's share.
    Totals,
}

/// The part of a finding that the hosts in its [`Extent`] read. Of the rest, they get the status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Detail {
    /// A broken finding in full. A warning may name weak settings, tokens or any service.
    Faults,
    /// A broken finding in full, and the summary of any other.
    Warnings,
    /// Only the summary, because the evidence quotes the log.
    Summary,
}
