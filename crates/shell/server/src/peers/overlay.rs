//! Merges live stream status into stored peering rows on read (docs/internals/peering-protocol.md,
//! "States").

use std::sync::Arc;

use model::{
    PeeringState, QualifiedName, Scope, Str, Timestamp,
    import_quota::QuotaStatus,
    peering::{Freshness, LiveStatus, Peering, StoredPeering, StreamStatus, TunnelRole},
};
use peering::{AllowList, LinkStatus, StreamRecord, VerifiedProof, WireName, reported_state};
use state::{
    Reader,
    query::{LeaderView, TrustBundleGet},
};

use super::{
    StreamWatch,
    dispatcher::Dispatcher,
    mirror::{ObservedStream, ServiceLists, StreamMirror},
    streams::{StreamRegistry, StreamView},
};
use crate::replica::Replica;

/// Merges the status of running streams into stored peering rows. The leader reads its registry,
/// and a follower reads its mirror of the leader's.
#[derive(Clone, Debug)]
pub(crate) struct StreamOverlay {
    replica: Replica,
    streams: Arc<StreamRegistry>,
    mirror: Arc<StreamMirror>,
    dispatcher: Arc<Dispatcher>,
}

impl LeaderView for StreamOverlay {
    fn now(&self) -> Timestamp {
        self.replica.now()
    }

    fn with_live_state(&self, row: &StoredPeering) -> StoredPeering {
        self.with_terms(self.live_state(row, self.observe(row).as_ref()))
    }

    fn with_stream_status(&self, row: &Arc<StoredPeering>) -> Arc<StoredPeering> {
        self.with_live_stream(row)
    }
}

impl StreamOverlay {
    pub(super) const fn new(
        replica: Replica,
        streams: Arc<StreamRegistry>,
        mirror: Arc<StreamMirror>,
        dispatcher: Arc<Dispatcher>,
    ) -> Self {
        Self { replica, streams, mirror, dispatcher }
    }

    pub(crate) fn with_live_stream(&self, row: &Arc<StoredPeering>) -> Arc<StoredPeering> {
        let stream = self.observe(row);
        let mut row = self.live_state(row, stream.as_ref());
        if let Some(stream) = &stream {
            let Peering { partition, name, .. } = &row.peering;
            let allowed = AllowList::read(&self.replica.store(), partition, name);
            row.peering.stream_status =
                stream_status(stream, row.peering.state.is_live(), &allowed);
        }
        if let Some(live) = &mut row.live {
            if let Some(link) = stream.as_ref().and_then(|it| it.view.record.link.as_ref()) {
                live.confirmed_addresses.clone_from(&link.confirmed_addresses);
                live.follows_addresses = link.follows_addresses;
            }
            live.import_quota.get_or_insert_with(|| Box::new(self.stored_quota(&row.peering)));
            let Peering { partition, name, .. } = &row.peering;
            let query = TrustBundleGet { partition: partition.clone(), peer: name.clone() };
            let bundle = self.replica.store().query(&query);
            live.trust_domain = bundle.map(|bundle| bundle.trust_domain.clone());
        }
        // Fall back to the imported services in the store. The stream lists none before the peer
        // has sent its export list, or while a terminated peering is being cleaned up.
        if row.peering.stream_status.imported_services.is_empty() {
            row.peering.stream_status.imported_services = self.stored_imported_services(&row);
        }
        Arc::new(self.with_terms(row))
    }

    fn with_terms(&self, mut row: StoredPeering) -> StoredPeering {
        let Peering { partition, name, state, .. } = &row.peering;
        let store = self.replica.store();
        let reader = Reader::new(&store);
        let terms = reader.peering_terms(partition, name);
        let member_terms = troubleshoot::groups::member_terms(&reader, partition, name);
        if (terms.is_some() || member_terms.is_some()) && state.is_live() {
            let live = row.live.get_or_insert_default();
            live.terms = terms;
            live.member_terms = member_terms;
        }
        row
    }

    /// Returns the status of a peering's stream; `None` if it never had one.
    pub(super) fn observe(&self, row: &StoredPeering) -> Option<ObservedStream> {
        let (id, store, clock) = (&row.peering.id, self.replica.store(), self.replica.clock());
        let local = |view| ObservedStream {
            view,
            lists: None,
            index: store.index(),
            now: clock.millis(),
            wall_offset: clock.wall_offset(),
            leader_wall_offset: clock.wall_offset(),
        };
        let observed = if self.replica.holds_term() {
            self.dispatcher.catch_up();
            self.streams.view(id).map(local)
        } else {
            self.mirror.observe(id)
        };
        observed.or_else(|| {
            let had_stream = state::peering::has_ever_connected(&store, &row.peering);
            (had_stream && row.peering.state.is_live()).then(|| local(StreamView::default()))
        })
    }

    /// Returns the peering row with its live state and freshness filled in. Every read of imported
    /// data calls this function, so its cost must not grow with the number of services.
    fn live_state(&self, row: &StoredPeering, stream: Option<&ObservedStream>) -> StoredPeering {
        let mut row = row.clone();
        let Some(stream) = stream else { return row };
        let StreamView { record, dial_error } = &stream.view;
        let had_stream = state::peering::has_ever_connected(&self.replica.store(), &row.peering);
        row.peering.state = reported_state(row.peering.state, record, had_stream, stream.now);
        // Freshness does not apply to a deleted or terminated peering.
        let is_live = row.peering.state.is_live();
        row.live = is_live
            .then(|| live_status(record, dial_error.clone(), stream.index, stream.wall_offset));
        if let Some(live) = &mut row.live {
            // A peering that is not active is never synced: the peer's exports may have changed
            // since the last contact.
            live.synced &= row.peering.state == PeeringState::Active;
            let is_consul = |link: &LinkStatus| link.last_frame.is_some() && !link.supports_proofs;
            if self.replica.is_leader()
                && record.verified.is_none()
                && !record.link.as_ref().is_some_and(is_consul)
            {
                let since = self.streams.observed_since(&row.peering.id);
                live.unverified_since = since
                    .map(|at| Timestamp::from_millis(at.saturating_add_signed(stream.wall_offset)));
            }
            if row.peering.state == PeeringState::Failing && record.link.is_none() {
                let no_contact = "no contact with the peer since the last leader election";
                live.trouble.get_or_insert_with(|| no_contact.to_owned());
            }
            if let Some(link) = record.link.as_ref().filter(|_| record.connected) {
                live.peer_rejects_tunnel = row.tunnel == Some(TunnelRole::Site)
                    && link.last_ack.is_some()
                    && !link.peer_accepts_tunnel;
                self.add_quotas(live, &row.peering, link);
            }
        }
        row
    }

    /// Adds what the stream knows about both quotas. To keep reads of imported data cheap, this
    /// cluster's quota is looked up only while it has an effect.
    fn add_quotas(&self, live: &mut LiveStatus, peering: &Peering, link: &LinkStatus) {
        live.export_quota = link.quota_at_peer.clone().map(Box::new);
        if link.over_quota.is_some() || link.throttled {
            live.import_quota = Some(Box::new(QuotaStatus {
                rejected: link.over_quota.clone(),
                throttled: link.throttled,
                ..self.stored_quota(peering)
            }));
        }
        if let Some(trouble) = live.quota_trouble() {
            live.synced = false;
            live.trouble.get_or_insert(trouble);
        }
    }

    fn stored_quota(&self, Peering { partition, name, .. }: &Peering) -> QuotaStatus {
        let store = self.replica.store();
        QuotaStatus {
            usage: state::imports::usage(&store, &Scope::peer(partition, name)),
            limits: store.import_quota().limits_for(partition, name),
            ..QuotaStatus::default()
        }
    }

    /// Returns the stored imported services, named as in the peer's export list.
    fn stored_imported_services(&self, row: &StoredPeering) -> Vec<Str> {
        let Peering { partition, name, remote, .. } = &row.peering;
        let names = self.replica.store().imported_services(partition, name).into_iter();
        let named = |QualifiedName { namespace, name }| {
            WireName { partition: remote.partition.clone(), namespace, name }.to_string().into()
        };
        names.map(named).collect()
    }

    /// Returns a watch that invalidates a cached result when stream status changes.
    pub(crate) fn watch(&self) -> StreamWatch {
        self.streams.watch()
    }

    /// Fires the watches of [`Self::watch`].
    pub(crate) fn notify_readers(&self) {
        self.streams.notify_readers();
    }
}

/// Computes freshness and sync status. `index` is the leader's store index, and `clock_offset`
/// converts the stream's clock to wall time, in milliseconds.
fn live_status(
    record: &StreamRecord,
    dial_error: Option<String>,
    index: u64,
    clock_offset: i64,
) -> LiveStatus {
    let wall = |at: u64| Timestamp::from_millis(at.saturating_add_signed(clock_offset));
    let last_contact =
        |link: &LinkStatus| link.last_frame.map(|at| Freshness::Unverified { at: wall(at) });
    let to_freshness = |proof: Option<VerifiedProof>| {
        let VerifiedProof { at, index, .. } = proof?;
        Some(Freshness::Verified { at: wall(at), index })
    };
    let freshness =
        to_freshness(record.verified).or_else(|| record.link.as_ref().and_then(last_contact));
    let link = record.link.as_ref();
    // Imports count as complete only if the last freshness proof is no older than the last update
    // that was received or rejected.
    let received = |link: &LinkStatus| {
        if link.supports_proofs {
            !link.proof_withheld
                && link.verified.is_some_and(|proof| {
                    let rejected = link.last_rejection.as_ref().map(|error| error.at);
                    link.last_receive.max(rejected).is_none_or(|at| at <= proof.at)
                })
        } else {
            link.received_all
        }
    };
    let rejected = |link: &LinkStatus| {
        let error = link.last_nack.iter().chain(&link.last_rejection).max_by_key(|one| one.at);
        error.map(|error| error.message.clone())
    };
    let too_large = |link: &LinkStatus| {
        let (service, bytes) = link.too_large.first_key_value()?;
        Some(format!(
            "{service} is not exported: its size of {bytes} bytes exceeds the 8 MiB limit of a Consul or Proconsul 0.3 peer, which keeps its previous data; upgrade the peer, or reduce the service's instances or metadata"
        ))
    };
    let too_large_at_peer = |link: &LinkStatus| {
        let named = link.too_large_at_peer.iter();
        let named: Vec<String> =
            named.map(|(service, bytes)| format!("{:?} ({bytes} bytes)", &**service)).collect();
        (!named.is_empty()).then(|| {
            format!(
                "the peer cannot send {}: the maximum for one service is 8 MiB before Proconsul \
                 0.4; upgrade the peer, reduce the service's instances or metadata there, or stop \
                 exporting it",
                named.join(", ")
            )
        })
    };
    let peer_cannot_write = |link: &LinkStatus| {
        link.peer_cannot_write.then(|| {
            "the peer's leader cannot write, so imported data may be outdated; run `consul doctor` \
             there"
                .to_owned()
        })
    };
    LiveStatus {
        freshness,
        previous_proof: to_freshness(record.previous_verified),
        last_verified_request: link
            .filter(|link| link.supports_proofs)
            .map(|link| link.verified.map_or(0, |proof| proof.request_number)),
        synced: record.connected
            && link.is_some_and(|link| {
                link.sent_all
                    && link.notified_index >= index
                    && !link.importing
                    && !link.pruning
                    && received(link)
            }),
        trouble: dial_error
            .or_else(|| record.last_error.clone())
            .or_else(|| link.and_then(peer_cannot_write))
            .or_else(|| link.and_then(too_large))
            .or_else(|| link.and_then(too_large_at_peer))
            .or_else(|| link.and_then(rejected))
            .or_else(|| link?.omitted_exports.clone())
            .or_else(|| link?.omitted_imports.clone()),
        outage_started_at: record.down_since.map(wall),
        reconnects: record.established_streams.saturating_sub(1),
        unverified_since: None,
        import_quota: None,
        export_quota: None,
        terms: None,
        member_terms: None,
        peer_period: link.map(|link| link.peer_period).unwrap_or_default(),
        peer_rejects_tunnel: false,
        confirmed_addresses: Vec::new(),
        follows_addresses: false,
        tunnel: None,
        trust_domain: None,
    }
}

/// Builds the stream status reported by the API. A deleted or terminated peering lists no services.
/// Its times are on the leader's clock, so that every server reports the same values.
fn stream_status(stream: &ObservedStream, is_live: bool, allowed: &AllowList) -> StreamStatus {
    let Some(link) = &stream.view.record.link else { return StreamStatus::default() };
    let at = |millis: Option<u64>| {
        millis.map(|at| Timestamp::from_millis(at.saturating_add_signed(stream.leader_wall_offset)))
    };
    let lists = match &stream.lists {
        _ if !is_live => ServiceLists::default(),
        Some(mirrored) => ServiceLists::clone(mirrored),
        None => ServiceLists::of(link),
    };
    let (imported_services, offered_services) = allowed.split(lists.imported);
    StreamStatus {
        imported_services,
        offered_services,
        exported_services: lists.exported,
        last_heartbeat: at(link.last_heartbeat),
        last_receive: at(link.last_receive),
        last_send: at(link.last_send),
    }
}

#[cfg(test)]
mod tests {
    use peering::NackRecord;

    use super::*;

    #[test]
    fn update_after_last_proof_is_not_synced() {
        let synced = |last_receive: u64, rejected: Option<u64>| {
            let link = LinkStatus {
                supports_proofs: true,
                sent_all: true,
                notified_index: 7,
                verified: Some(VerifiedProof { at: 2_000, index: 12, request_number: 0 }),
                last_receive: Some(last_receive),
                last_rejection: rejected.map(|at| NackRecord { at, message: "full".into() }),
                ..LinkStatus::default()
            };
            let mut record = StreamRecord::default();
            record.update(&link);
            live_status(&record, None, 7, 0).synced
        };
        assert!(synced(2_000, None) && synced(1_000, Some(1_500)));
        assert!(!synced(2_001, None) && !synced(1_000, Some(2_001)));
    }

    #[test]
    fn reports_pending_imports_and_oversized_exports() {
        let healthy = LinkStatus {
            supports_proofs: true,
            sent_all: true,
            verified: Some(VerifiedProof { at: 2_000, index: 12, request_number: 0 }),
            ..LinkStatus::default()
        };
        let reported = |link: LinkStatus| {
            let mut record = StreamRecord::default();
            record.update(&link);
            let live = live_status(&record, None, 0, 0);
            (live.synced, live.trouble)
        };
        assert_eq!(reported(healthy.clone()), (true, None));
        assert_eq!(reported(LinkStatus { proof_withheld: true, ..healthy.clone() }), (false, None));
        assert_eq!(reported(LinkStatus { importing: true, ..healthy.clone() }), (false, None));
        let too_large = [("web".into(), 9_000_000)].into();
        let (synced, trouble) = reported(LinkStatus { sent_all: false, too_large, ..healthy });
        assert!(
            !synced
                && trouble.unwrap().starts_with("web is not exported: its size of 9000000 bytes")
        );
    }

    #[test]
    fn reports_proof_time_in_wall_time() {
        let verified = Some(VerifiedProof { at: 2_000, index: 12, request_number: 0 });
        let mut record = StreamRecord::default();
        record.update(&LinkStatus { supports_proofs: true, verified, ..LinkStatus::default() });
        let reported = Freshness::Verified { at: Timestamp::from_millis(62_000), index: 12 };
        assert_eq!(live_status(&record, None, 0, 60_000).freshness, Some(reported));
    }
}
