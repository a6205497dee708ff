//! The invalid instances of a service's update. The update is imported without them and then
//! rejected, so that both clusters report the cause while the other instances stay current.

use model::{NodeName, Str};
use wire::fields::fields;

use super::instance::{NODE_FIELD, SERVICE_FIELD};
use super::{ImportError, MAX_NAME_LEN};

/// Protobuf field number of both `Node.Node` and `NodeService.ID`.
const NAME_FIELD: u32 = 2;

/// The instances that were left out of an update.
#[derive(Debug, Default)]
pub struct SkippedInstances {
    /// The fault of the first one.
    pub(super) cause: Option<ImportError>,
    count: usize,
    /// Node and ID of those that may have a stored version, which a delta must remove.
    pub(super) keys: Vec<(NodeName, Str)>,
}

impl SkippedInstances {
    /// Records an encoded `CheckServiceNode`.
    pub(super) fn push(&mut self, instance: &[u8], cause: ImportError) {
        self.cause.get_or_insert(cause);
        self.count += 1;
        let key = name(instance, NODE_FIELD).zip(name(instance, SERVICE_FIELD));
        self.keys.extend(key.map(|(node, id)| (node.into(), id.into())));
    }

    /// Counts the instances that a later part of the update has left out, and returns their keys.
    pub(super) fn append(&mut self, later: Self) -> Vec<(NodeName, Str)> {
        self.cause = self.cause.take().or(later.cause);
        self.count += later.count;
        later.keys
    }

    /// Returns the reason for the update's rejection, or `None` if every instance is valid.
    pub(crate) fn problem(&self) -> Option<String> {
        let Self { cause, count, .. } = self;
        cause.as_ref().map(|cause| {
            format!(
                "{cause}; the service was imported without {count} of its instances, so correct \
                 or deregister those in the exporting cluster"
            )
        })
    }
}

/// Reads the name in one of an instance's messages, without decoding its other fields.
fn name(instance: &[u8], message: u32) -> Option<&str> {
    let parts = fields(instance).map_while(Result::ok).filter(|(number, _)| *number == message);
    let inner = parts.flat_map(|(_, part)| fields(part).map_while(Result::ok));
    let (_, text) = inner.filter(|(number, _)| *number == NAME_FIELD).last()?;
    str::from_utf8(text).ok().filter(|text| (1..=MAX_NAME_LEN).contains(&text.len()))
}
