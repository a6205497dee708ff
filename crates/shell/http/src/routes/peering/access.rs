//! The fields `Export`, `Allow` and `DryRun` of a request for a peering token, and the first two
//! of a request that establishes a peering.

use mesh::peer_access::{PeerAccess, parse_names};
use model::{Str, tenancy::DEFAULT};
use server::{AddPeerAccess, Establish};
use syntax::decoder::Fields;
use troubleshoot::peerings::AccessReport;

use crate::{call::Call, error::HttpError, request::tenancy::BodyTenancy};

pub(super) struct AccessFields {
    exports: Vec<Str>,
    callers: Vec<Str>,
    pub(super) dry_run: bool,
}

impl AccessFields {
    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Self {
        let names = Self::read_names(fields);
        Self { dry_run: fields.flag("DryRun").unwrap_or_default(), ..names }
    }

    pub(super) fn read_names(fields: &mut Fields<'_, '_>) -> Self {
        Self { exports: fields.strings("Export"), callers: fields.strings("Allow"), dry_run: false }
    }

    /// Establishes a peering, and then adds the exports and intentions, so that a rejected token
    /// grants nothing. A dry run comes first, so that a rejected grant does not use the token.
    pub(super) async fn establish(
        &self,
        call: &Call,
        request: Establish,
    ) -> Result<Option<AccessReport>, HttpError> {
        let Some(access) = self.resolve(call, &request.partition)? else {
            call.operate(request).await?;
            return Ok(None);
        };
        if request.one_way {
            return Err(HttpError::bad_request(
                "a one-way peering exports nothing; omit either -one-way or -export",
            ));
        }
        let addition = AddPeerAccess {
            partition: request.partition.clone(),
            peer_name: request.peer_name.clone(),
            group: request.group.clone(),
            access,
            dry_run: false,
        };
        call.operate(AddPeerAccess { dry_run: true, ..addition.clone() }).await?;
        call.operate(request).await?;
        let report = call.operate(addition).await.map_err(|error| {
            HttpError::internal(format!(
                "the peering is established, but not every export and intention was added; use \
                 `consul services export` and `consul intention create`. Cause: {error}"
            ))
        })?;
        Ok(Some(*report))
    }

    /// Returns `None` if the request has none of the fields.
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
