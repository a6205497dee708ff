//! Applies the allow-list to a stream (docs/internals/peering-protocol.md, "Allow-lists").
//!
//! An excluded service is reported to the link as imported. The link therefore acknowledges it and
//! counts its digest, so proofs still match, and the peer needs no support for allow-lists.

use std::{collections::BTreeSet, sync::Arc};

use model::{QualifiedName, peering::PeeringTerms};
use state::{Command, Reader, Store};

use super::batch::{Batch, QueuedRequest};
use super::{AllowList, ImportWriter, ImportWriterOptions, removals::removal_commands};
use crate::{Code, Event, ImportRequest, PeerList, Ticket, import::qualified_name};

/// Maximum number of discarded services and synthetic proxies. The link keeps a digest of each,
/// and no quota counts them.
const MAX_DISCARDED: usize = 131_072;

/// The ticket of a pruning, for which no response of the peer waits.
const PRUNING_TICKET: Ticket = Ticket(u64::MAX);

#[derive(Debug, Default)]
pub(super) struct Admission {
    /// The terms from which `list` was built.
    terms: Option<Arc<PeeringTerms>>,
    list: AllowList,
    /// Lowercase names of the services that the peer believes to be stored here, but that are not.
    discarded: BTreeSet<QualifiedName>,
}

impl Admission {
    pub(super) fn admits(&self, request: &ImportRequest) -> bool {
        self.list.admits_all()
            || (service_of(request).is_none_or(|name| self.list.admits(&name))
                && request.upserts().is_none_or(|it| self.list.admits_destinations(&it.instances)))
    }

    pub(super) fn retain_listed(&mut self, list: &PeerList) {
        self.discarded.retain(|name| list.retains(name));
    }

    fn discard(&mut self, name: QualifiedName) -> Result<(), String> {
        if self.list.admits(&name) {
            return Err(
                "it has a proxy for a service that the importing cluster does not accept; \
                        export that proxy under its own service's name"
                    .to_owned(),
            );
        }
        if self.discarded.len() >= MAX_DISCARDED && !self.discarded.contains(&name) {
            return Err(format!(
                "the importing cluster already ignores {MAX_DISCARDED} services and proxies; \
                 export only the services that it imports"
            ));
        }
        self.discarded.insert(name);
        Ok(())
    }
}

impl ImportWriter {
    /// Adopts the stored allow-list, and returns `true` if it has changed. There must be no batch.
    pub(super) fn follow_terms(&mut self, store: &Store, now: u64) -> bool {
        let ImportWriterOptions { partition, peer_name, .. } = &self.options;
        let terms = Reader::new(store).peering_terms(partition, peer_name);
        if terms == self.admission.terms {
            return false;
        }
        let list = AllowList::of(terms.as_deref());
        self.admission.terms = terms;
        if list == self.admission.list {
            return false;
        }
        if self.admission.discarded.iter().any(|name| list.admits(name)) {
            // The peer has an ACK for the service, and only a new stream makes every kind of peer
            // send it again. After this status, the dialer reconnects at once.
            let message = "the peering's terms admit more services now; resynchronizing";
            self.end_stream(Code::FailedPrecondition, message.to_owned());
        } else if !list.admits_all() {
            self.notify(Event::Pruning { is_done: false });
            self.requests.push_front(QueuedRequest {
                ticket: PRUNING_TICKET,
                request: ImportRequest::Prune,
                bytes: 0,
                received_at: now,
            });
        }
        self.admission.list = list;
        true
    }

    pub(super) fn plan_pruning(&mut self, store: &Store) -> Vec<Command> {
        let ImportWriterOptions { id, epoch, partition, peer_name, .. } = &self.options;
        let names = self.admission.list.excluded(store, partition, peer_name);
        self.admission.discarded.extend(names.iter().cloned());
        removal_commands(names, id, *epoch)
    }

    /// Completes the next request without writing it.
    pub(super) fn discard_next(&mut self, store: &Store) {
        let Some(QueuedRequest { ticket, request, .. }) = self.requests.pop_front() else { return };
        let Some(name) = service_of(&request) else { return };
        self.suspended.take_if(|(suspended, _)| *suspended == ticket);
        self.replacements.remove(&name);
        if let Some(digests) = &mut self.digests {
            digests.remove(&name);
        }
        let result = self.admission.discard(name);
        self.notify(Event::Imported { ticket, result });
        // An empty batch resets the state of the request, and reports the diverged services.
        self.batch = Some(Batch::new(0, []));
        self.complete_batch(&Ok(()), store);
    }
}

/// Returns the lowercase name of the service that `request` updates or confirms.
fn service_of(request: &ImportRequest) -> Option<QualifiedName> {
    match request {
        ImportRequest::Unchanged(name, _) => Some(name.case_folded()),
        other => other.upserts().map(|service| qualified_name(service).case_folded()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn discarded_names_are_bounded_and_freed_by_a_list() {
        let terms = PeeringTerms { suspended: true, ..PeeringTerms::default() };
        let mut admission = Admission { list: AllowList::of(Some(&terms)), ..Admission::default() };
        let name = |number: usize| QualifiedName::in_default_namespace(&number.to_string());
        admission.discarded = (0..MAX_DISCARDED).map(name).collect();
        assert!(admission.discard(name(MAX_DISCARDED)).is_err());
        assert_eq!(admission.discard(name(0)), Ok(()));
        admission.retain_listed(&[name(0)].into_iter().collect());
        assert_eq!(admission.discard(name(MAX_DISCARDED)), Ok(()));
        assert_eq!(admission.discarded.len(), 2);
    }
}
