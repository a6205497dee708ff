//! Tracks which of the extensions that Envoy needs to report its calls are compiled into an Envoy.

use prost::{
    DecodeError, Message,
    bytes::{Buf, BufMut, Bytes},
    encoding::{DecodeContext, WireType, bytes, skip_field, string},
};

/// The extensions that Envoy needs to report its calls. A custom build that lacks one of them would
/// reject the resources that configure reporting.
const NEEDED: [&str; 5] = [
    "envoy.access_loggers.open_telemetry",
    "envoy.access_loggers.extension_filters.cel",
    "envoy.clusters.aggregate",
    "envoy.filters.http.header_mutation",
    "envoy.filters.http.header_to_metadata",
];
const NAME_FIELD: u32 = 1;

/// One flag for each needed extension, set if `Node.extensions` lists it. Other names are not
/// stored, so a request cannot make this value grow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct NodeExtensions([bool; NEEDED.len()]);

impl NodeExtensions {
    /// The extensions of an Envoy that can report.
    pub const ALL: Self = Self([true; NEEDED.len()]);

    fn names(self) -> impl Iterator<Item = String> {
        NEEDED.into_iter().zip(self.0).filter(|(_, has)| *has).map(|(name, _)| name.to_owned())
    }
}

impl Message for NodeExtensions {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        self.names().for_each(|name| string::encode(NAME_FIELD, &name, buffer));
    }

    fn merge_field(
        &mut self,
        field: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        if field != NAME_FIELD {
            return skip_field(wire_type, field, buffer, context);
        }
        let mut name = Bytes::new();
        bytes::merge(wire_type, &mut name, buffer, context)?;
        for (has, needed) in self.0.iter_mut().zip(NEEDED) {
            *has |= name == needed.as_bytes();
        }
        Ok(())
    }

    fn encoded_len(&self) -> usize {
        self.names().map(|name| string::encoded_len(NAME_FIELD, &name)).sum()
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}
