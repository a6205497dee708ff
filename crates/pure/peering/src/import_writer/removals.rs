//! Removes imported services by name, split over as many Raft log entries as needed.

use model::{QualifiedName, Str};
use state::{Command, ImportedService};

use super::entries::pack;

/// Encoding overhead per service in a log entry (field names and lengths), in bytes.
const SERVICE_OVERHEAD_BYTES: usize = 64;

/// Returns commands that remove all rows of the named services. `id` is the local peering ID.
pub(super) fn removal_commands(
    names: impl IntoIterator<Item = QualifiedName>,
    id: &Str,
    epoch: u64,
) -> Vec<Command> {
    let services = names.into_iter().map(|QualifiedName { namespace, name }| ImportedService {
        namespace,
        name,
        instances: Vec::new(),
        from: None,
        until: None,
    });
    let encoded_size = |service: &ImportedService| {
        SERVICE_OVERHEAD_BYTES + service.namespace.len() + service.name.len()
    };
    let command = |services| Command::ReplaceImported { id: id.clone(), epoch, services };
    pack(services, encoded_size).into_iter().map(command).collect()
}

#[cfg(test)]
mod tests {
    use state::{Envelope, FORMAT, MAX_IMPORT_BYTES, RequestId};

    use super::*;

    /// Plans the removal of `count` services with names of `length` bytes, and returns the number
    /// of services in each Raft log entry. Asserts that no entry is too large.
    fn removals_per_entry(count: usize, length: usize) -> Vec<usize> {
        let name = |number: usize| QualifiedName {
            namespace: "n".repeat(length).into(),
            name: format!("{number:0length$}").into(),
        };
        let commands = removal_commands((0..count).map(name), &"an-id".into(), u64::MAX);
        let size = |command: Command| {
            let Command::ReplaceImported { services, .. } = &command else { panic!("{command:?}") };
            let size = services.len();
            let envelope =
                Envelope { format: FORMAT, now: u64::MAX, request_id: RequestId(1, 1), command };
            let bytes = envelope.encode().unwrap().len();
            // Allow for the envelope's overhead.
            assert!(bytes < MAX_IMPORT_BYTES + 1_024, "{bytes}");
            size
        };
        commands.into_iter().map(size).collect()
    }

    #[test]
    fn splits_removals_by_encoded_size() {
        assert_eq!(removals_per_entry(0, 1), [0_usize; 0]);
        assert_eq!(removals_per_entry(3, 1), [3]);
        assert_eq!(removals_per_entry(10_000, 5), [7_084, 2_916]);
        assert_eq!(removals_per_entry(1_000, 512), [481, 481, 38]);
    }
}
