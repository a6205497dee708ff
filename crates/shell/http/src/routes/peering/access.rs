//! The fields `Export`, `Allow` and `DryRun` of a request for a peering token.

use mesh::peer_access::{PeerAccess, parse_names};
use model::{Str, tenancy::DEFAULT};
use syntax::decoder::Fields;

use crate::{call::Call, error::HttpError, request::tenancy::BodyTenancy};

pub(super) struct AccessFields {
    exports: Vec<Str>,
    callers: Vec<Str>,
    pub(super) dry_run: bool,
}

impl AccessFields {
    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            exports: fields.strings("Export"),
            callers: fields.strings("Allow"),
            dry_run: fields.flag("DryRun").unwrap_or_default(),
        }
    }

    /// Returns `None` if the request asks only for a token.
    pub(super) fn resolve(
        &self,
        call: &Call,
        partition: &str,
    ) -> Result<Option<PeerAccess>, HttpError> {
        if self.exports.is_empty() && self.callers.is_empty() {
            return Ok(self.dry_run.then(PeerAccess::default));
        }
        // Apply `block_endpoints` for config entries and intentions, or this endpoint would bypass
        // it.
        let blocks = |path: &[u8]| call.api.agent().startup_config().http_access.blocks(path);
        if blocks(b"/v1/config")
            || !self.callers.is_empty() && blocks(b"/v1/connect/intentions/exact")
        {
            return Err(HttpError::blocked());
        }
        let tenancy = call.scope().tenancy_with_body(&[BodyTenancy::new(partition, "")])?;
        Ok(Some(PeerAccess {
            exports: parse_names(&self.exports, &tenancy.namespace),
            callers: parse_names(&self.callers, DEFAULT),
        }))
    }
}
