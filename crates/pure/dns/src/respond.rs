//! Entry point: turns a packet into a reply, or into a request for recursion.

use std::cell::{Cell, RefCell};

use crate::{
    DomainName, Draft, Execute, Moment, Rcode, RecordType, Request, Resolved, Transport, Zone,
    answer::{Answerer, MAX_DEPTH, Question},
    codec,
    lookup::Catalog,
    request::{CLASS_ANY, CLASS_IN},
    reverse,
    source::Source,
    truncate,
    zone::Owner,
};

/// Record type DS, Delegation Signer (RFC 4034 section 5).
const DS: u16 = 43;

/// The listener's next action for a packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send these bytes back.
    Reply(Vec<u8>),
    /// Send no reply.
    Ignore,
    /// The name is outside the served zones: forward the packet to a recursor.
    Forward(Box<Request>),
    /// The answer has external CNAME targets: resolve them through recursors, then call
    /// [`Responder::finish`].
    Resolve(Box<Unfinished>),
}

/// A query that is waiting for external names to be resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unfinished {
    /// The client's query.
    pub request: Request,
    /// Lowercase names to resolve, which become the keys of [`Resolved`].
    pub names: Vec<DomainName>,
    /// Address record type to request from the recursors.
    pub kind: RecordType,
    /// Time and seed to finish with. A different seed would select other instances than those whose
    /// names were resolved.
    pub moment: Moment,
}

/// Answers DNS packets from a zone configuration and the catalog.
#[derive(Clone, Copy)]
pub struct Responder<'a> {
    zone: &'a Zone,
    source: &'a dyn Source,
    execute: &'a Execute<'a>,
    moment: Moment,
    /// Set to `false` by the read callback if the agent's ACL token cannot be resolved.
    is_known: Option<&'a Cell<bool>>,
}

impl std::fmt::Debug for Responder<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Responder").field("moment", &self.moment).finish_non_exhaustive()
    }
}

impl<'a> Responder<'a> {
    /// A responder without prepared queries.
    pub fn new(zone: &'a Zone, source: &'a dyn Source, moment: Moment) -> Self {
        Self { zone, source, execute: &|_| None, moment, is_known: None }
    }

    /// Enables prepared query lookups.
    #[must_use]
    pub const fn executing(self, execute: &'a Execute<'a>) -> Self {
        Self { execute, ..self }
    }

    /// Replies with SERVFAIL instead of NXDOMAIN if the source sets this flag to `false`.
    #[must_use]
    pub const fn failing_unless(self, is_known: &'a Cell<bool>) -> Self {
        Self { is_known: Some(is_known), ..self }
    }

    /// Handles one packet and returns the next step.
    pub fn respond(&self, packet: &[u8], transport: Transport) -> Step {
        match codec::decode(packet) {
            Ok(request) => self.first(request, transport),
            Err(rejected) => match codec::encode_rejection(rejected) {
                Some(reply) => Step::Reply(reply.to_vec()),
                None => Step::Ignore,
            },
        }
    }

    /// Builds the reply once recursors have been queried. Unresolved names are returned without
    /// addresses. Returns `None` only if even an empty reply cannot be encoded.
    pub fn finish(
        &self,
        request: &Request,
        resolved: &Resolved,
        transport: Transport,
    ) -> Option<Vec<u8>> {
        let draft = match self.zone.owner(&request.name) {
            Owner::Zone { labels, spelled, zone } => {
                let question = question(request, &labels, &spelled, zone);
                self.answerer(request, Some(resolved)).answer(&question)
            }
            Owner::Reverse(_) | Owner::Foreign => Draft::foreign(Rcode::ServFail),
        };
        self.fit(request, &draft, transport)
    }

    fn first(&self, request: Request, transport: Transport) -> Step {
        if request.edns.is_some_and(|edns| edns.version != 0) {
            return self.reply(&request, &Draft::foreign(Rcode::BadVers), transport);
        }
        // DS records belong to the parent zone (RFC 4035 section 3.1.4.1), which this server does
        // not serve.
        if request.kind.number() == DS && self.zone.recurses() {
            return Step::Forward(Box::new(request));
        }
        let draft = match self.zone.owner(&request.name) {
            Owner::Foreign if self.zone.recurses() => return Step::Forward(Box::new(request)),
            Owner::Foreign => Draft::foreign(Rcode::Refused),
            _ if !matches!(request.class, CLASS_IN | CLASS_ANY) => Draft::foreign(Rcode::Refused),
            Owner::Reverse(labels) => {
                let answerer = self.answerer(&request, None);
                let ip = reverse::address(&labels);
                match answerer.reverse(&request.name, request.kind, ip) {
                    Some(draft) => draft,
                    None if self.zone.recurses() => return Step::Forward(Box::new(request)),
                    None => answerer.not_found(self.zone.domain()),
                }
            }
            Owner::Zone { labels, spelled, zone } => {
                let answerer = self.answerer(&request, None);
                let draft = answerer.answer(&question(&request, &labels, &spelled, zone));
                // NS and SOA are answered even without a valid token; only the server list is
                // hidden.
                let is_of_zone = matches!(request.kind, RecordType::Ns | RecordType::Soa);
                if !is_of_zone && self.is_known.is_some_and(|is_known| !is_known.get()) {
                    return self.reply(&request, &Draft::foreign(Rcode::ServFail), transport);
                }
                let names = answerer.missing.into_inner();
                if !names.is_empty() {
                    let kind = match request.kind {
                        RecordType::Aaaa => RecordType::Aaaa,
                        _ => RecordType::A,
                    };
                    let moment = self.moment;
                    return Step::Resolve(Box::new(Unfinished { request, names, kind, moment }));
                }
                draft
            }
        };
        self.reply(&request, &draft, transport)
    }

    fn answerer(&self, request: &Request, resolved: Option<&'a Resolved>) -> Answerer<'a> {
        Answerer {
            zone: self.zone,
            catalog: Catalog::new(self.source, self.zone.config.only_passing),
            execute: self.execute,
            subnet: request.edns.and_then(|edns| edns.subnet).map(|subnet| subnet.address),
            moment: self.moment,
            edns: request.edns.is_some(),
            resolved,
            missing: RefCell::default(),
        }
    }

    fn reply(&self, request: &Request, draft: &Draft, transport: Transport) -> Step {
        self.fit(request, draft, transport).map_or(Step::Ignore, Step::Reply)
    }

    fn fit(&self, request: &Request, draft: &Draft, transport: Transport) -> Option<Vec<u8>> {
        truncate::fit(request, draft, transport, &self.zone.config)
    }
}

fn question<'q>(
    request: &'q Request,
    labels: &'q [&'q [u8]],
    spelled: &'q DomainName,
    zone: &'q DomainName,
) -> Question<'q> {
    Question { name: &request.name, kind: request.kind, labels, spelled, zone, depth: MAX_DEPTH }
}
