//! The importer's handling of deltas (docs/internals/peering-protocol.md, "Deltas").

use model::import_quota::ImportLimits;
use state::imports::Withheld;
use wire::peerstream::replication_message::Response;

use super::{Importer, PendingResponse, Rejection, upsert_error};
use crate::delta::proof_digest;
use crate::import::{
    MAX_NAME_LEN, MAX_UPDATE_BYTES, PartialDelta, SkippedInstances, qualified_name,
};
use crate::link::event::{DeltaMismatch, Ticket};
use crate::link::open_updates::PART_TIMEOUT_MS;
use crate::link::status::{LinkStatus, NackRecord};
use crate::proof::ProofKey;
use crate::truncate::truncate_untrusted;
use crate::{Code, ImportError, ImportRequest};

/// Maximum total size of a stream's multi-part deltas that are incomplete or await their commit, in
/// bytes.
const MAX_BUFFERED_BYTES: usize = 2 * MAX_UPDATE_BYTES;
/// Total size of multi-part deltas at which the link stops reading, in bytes. It stops only if one
/// of them awaits its commit, which will free memory.
const PAUSE_THRESHOLD_BYTES: usize = MAX_BUFFERED_BYTES / 4 * 3;

/// A complete delta that awaits its commit.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingDelta {
    /// Number of instances in the peer's version.
    instances: u64,
    /// `true` if the delta replaces the key ranges in which the two copies of the service differed.
    is_repair: bool,
    pub(super) is_comparison: bool,
    /// Size that counts against [`MAX_BUFFERED_BYTES`].
    pub(super) buffered_bytes: usize,
}

/// The reason for a NACK that makes the peer compare its version of a service with the local one.
#[derive(Debug)]
pub(super) enum MismatchCause {
    /// The peer asked for these range digests.
    Compared(Vec<u8>),
    /// The response is a later part of an update that is not open. This is expected after an
    /// earlier part was rejected.
    OutOfSequence,
    /// The update did not result in the peer's version.
    Failed,
}

impl PendingResponse {
    /// Records the result of the import, unless there is one. Skipped instances make it a failure.
    pub(super) fn complete(&mut self, result: Result<(), String>) {
        if self.result.is_none() {
            let result = result.and_then(|()| self.skipped.take().map_or(Ok(()), Err));
            self.result = Some(result.map_err(|cause| upsert_error(&self.url, &self.id, &cause)));
        }
    }

    fn mismatch(&mut self, cause: MismatchCause, reason: &str) -> Rejection {
        self.mismatch = Some(cause);
        let message = format!("service {:?} {reason}", truncate_untrusted(&self.id));
        Rejection { code: Code::Aborted, message }
    }
}

impl Importer {
    pub(super) fn has_delta_capacity(&self) -> bool {
        self.buffered_bytes == 0 || self.buffered_bytes + self.open.bytes() < PAUSE_THRESHOLD_BYTES
    }

    /// Joins a decoded response with the earlier parts of its update. Returns the request to
    /// import, or `None` if more parts follow.
    pub(super) fn assemble(
        &mut self,
        response: &Response,
        decoded: Result<ImportRequest, Rejection>,
        skipped: SkippedInstances,
        pending: &mut PendingResponse,
    ) -> Result<Option<ImportRequest>, Rejection> {
        // Any response other than the next valid part ends the service's open update.
        let open = pending.service().and_then(|name| self.open.take(name));
        let request = decoded?;
        let Some(part) = &response.delta else {
            if let ImportRequest::List(list) = &request {
                self.open.retain_listed(list);
                self.repairs.on_list_received(list);
            } else if let Some(name) = pending.service().filter(|_| self.proxies_come_first)
                && response.resource_id.len() <= MAX_NAME_LEN
            {
                self.repairs.on_received(name.clone(), &response.resource_id, None);
            }
            pending.skipped = skipped.problem();
            return Ok(Some(request));
        };
        let invalid = |cause: ImportError| {
            upsert_error(&response.resource_url, &response.resource_id, &cause.to_string())
        };
        let ImportRequest::Service(upserts) = request else {
            return Err(invalid(ImportError::UnexpectedDelta));
        };
        let name = qualified_name(&upserts);
        let folded = name.case_folded();
        self.track_if_proxy(&name);
        let open = if part.part == 0 { Some(PartialDelta::default()) } else { open };
        let Some(mut partial) = open.filter(|open| open.parts == part.part) else {
            let reason = "has an update with a missing part; send the update again";
            return Err(pending.mismatch(MismatchCause::OutOfSequence, reason));
        };
        partial.add(upserts, skipped, part).map_err(invalid)?;
        let buffered_bytes = if part.more || part.part > 0 { partial.bytes } else { 0 };
        if self.buffered_bytes + self.open.bytes() + buffered_bytes > MAX_BUFFERED_BYTES {
            let reason = format!(
                "does not fit in the {MAX_BUFFERED_BYTES} bytes for unfinished updates; export \
                 large services one after another"
            );
            return Err(pending.mismatch(MismatchCause::Failed, &reason));
        }
        if part.more {
            self.open.insert(folded, partial);
            return Ok(None);
        }
        pending.skipped = partial.skipped.problem();
        let delta = partial.finish(name, part).map_err(invalid)?;
        if self.repairs.has_gap(&folded, delta.before) {
            let reason = "has a delta that does not follow the previous one; compare its ranges";
            return Err(pending.mismatch(MismatchCause::Failed, reason));
        }
        self.repairs.on_received(folded.clone(), &response.resource_id, Some(delta.after));
        // Count a multi-part delta separately from the backlog. Otherwise one large update would
        // pause reading, and delay the small updates behind it.
        self.buffered_bytes += buffered_bytes;
        pending.bytes = pending.bytes.max(delta.bytes - buffered_bytes);
        pending.proof_entry =
            Some((ProofKey::Service(folded), proof_digest(&response.resource_id, delta.after)));
        pending.delta = Some(PendingDelta {
            instances: part.instances,
            is_repair: delta.replace.is_some(),
            is_comparison: delta.compare,
            buffered_bytes,
        });
        Ok(Some(ImportRequest::Delta(Box::new(delta))))
    }

    /// Records that a service differs from the peer's version after a delta. Unless the quota is
    /// the reason, the NACK starts a repair.
    pub(in crate::link) fn on_mismatch(
        &mut self,
        ticket: Ticket,
        mismatch: DeltaMismatch,
        limits: ImportLimits,
    ) {
        let found = self.pending.iter_mut().find(|pending| pending.ticket == ticket);
        let Some(pending) = found.filter(|pending| pending.result.is_none()) else { return };
        let Some((delta, name)) = pending.delta.zip(pending.service()) else { return };
        let withheld = if delta.is_repair {
            mismatch.withheld
        } else {
            delta.instances.checked_sub(mismatch.stored_instances).and_then(|absent| {
                Withheld::after_delta(self.over_quota.withheld(name), mismatch.withheld, absent)
            })
        };
        let cause = match (mismatch.ranges, withheld) {
            (Some(ranges), _) => MismatchCause::Compared(ranges),
            (None, Some(withheld)) => return self.on_over_quota(ticket, withheld, limits),
            (None, None) if pending.skipped.is_some() => {
                // The skipped instances explain the difference, and no repair would end it.
                return pending.complete(Ok(()));
            }
            (None, None) => {
                self.over_quota.remove(name);
                MismatchCause::Failed
            }
        };
        let reason = "does not have the exporter's digest after an update, so its imported \
                      instances may be outdated; if this persists, restart the exporting \
                      cluster's leader";
        pending.result = Some(Err(pending.mismatch(cause, reason)));
    }

    /// Discards and reports the updates that the peer has stopped sending.
    pub(in crate::link) fn expire_updates(&mut self, now: u64, status: &mut LinkStatus) {
        let is_reading = self.is_ready();
        while let Some(name) = self.open.take_expired(is_reading, now) {
            let message = format!(
                "the peer sent no further part of an update of service {:?} for {} s, so its \
                 imported instances are outdated; run `consul peering doctor` there",
                truncate_untrusted(&name.to_string()),
                PART_TIMEOUT_MS / 1_000
            );
            status.last_rejection = Some(NackRecord { at: now, message });
            let key = ProofKey::Service(name);
            self.imported.invalidate(&key);
            self.track_rejected(key);
            self.ack_completed(now, status);
        }
    }

    /// Removes and returns the first completed response, if it may be acknowledged now.
    ///
    /// A response may be acknowledged ahead of earlier ones only if those are unfinished deltas,
    /// and it neither changes nor removes their services.
    pub(super) fn take_completed(&mut self) -> Option<PendingResponse> {
        let passable =
            |pending: &PendingResponse| pending.result.is_none() && pending.delta.is_some();
        let position = self.pending.iter().position(|pending| !passable(pending))?;
        let next = self.pending.get(position).filter(|next| next.result.is_some())?;
        let mut earlier = self.pending.iter().take(position).filter_map(PendingResponse::service);
        let list = next.list.as_ref();
        if earlier.any(|name| {
            next.service() == Some(name) || list.is_some_and(|list| !list.retains(name))
        }) {
            return None;
        }
        self.pending.remove(position)
    }
}
