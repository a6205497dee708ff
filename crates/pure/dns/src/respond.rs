//! Entry point that turns a query packet into a reply or a request for recursion.

use std::cell::{OnceCell, RefCell};

use crate::{
    AnswerContext, DomainName, Draft, ExecuteQuery, Rcode, RecordType, Request, Resolved,
    Transport, Zone,
    answer::{Answerer, MAX_CNAME_DEPTH, Question},
    codec,
    lookup::Catalog,
    request::{CLASS_ANY, CLASS_IN},
    reverse,
    source::{ReadFailure, Source},
    truncate::{self, Capacity},
    zone::NameClass,
};

/// Record type DS, Delegation Signer (RFC 4034 section 5).
const TYPE_DS: u16 = 43;

/// The listener's next action for a packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Instructs the listener to send this encoded response to the client.
    Reply(Vec<u8>),
    /// Instructs the listener to drop the packet without a reply.
    Ignore,
    /// The name is outside the served zones: forward the packet to a recursor.
    Forward(Box<Request>),
    /// The answer has external CNAME targets: resolve them through recursors, then call
    /// [`Responder::finish`].
    Resolve(Box<PendingAnswer>),
}

/// A query that is waiting for external names to be resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingAnswer {
    /// The client's query.
    pub request: Request,
    /// Lowercase names to resolve, which become the keys of [`Resolved`].
    pub names: Vec<DomainName>,
    /// Address record type to request from the recursors.
    pub kind: RecordType,
    /// Time and shuffle seed used in the first pass. The second pass must reuse the seed; otherwise
    /// it could select instances whose host names were not resolved.
    pub context: AnswerContext,
}

/// Answers DNS packets from a zone configuration and the catalog.
#[derive(Clone, Copy)]
pub struct Responder<'a> {
    zone: &'a Zone,
    source: &'a dyn Source,
    execute: &'a ExecuteQuery<'a>,
    context: AnswerContext,
    /// Set by the [`Source`] if a read fails.
    failure: Option<&'a OnceCell<ReadFailure>>,
}

impl std::fmt::Debug for Responder<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Responder").field("moment", &self.context).finish_non_exhaustive()
    }
}

impl<'a> Responder<'a> {
    /// Creates a responder that does not support prepared queries.
    pub fn new(zone: &'a Zone, source: &'a dyn Source, context: AnswerContext) -> Self {
        Self { zone, source, execute: &|_| None, context, failure: None }
    }

    /// Enables prepared query lookups.
    #[must_use]
    pub const fn with_prepared_queries(self, execute: &'a ExecuteQuery<'a>) -> Self {
        Self { execute, ..self }
    }

    /// Sets the cell through which the source reports a failed read. The responder then replies
    /// with SERVFAIL, except to NS and SOA questions.
    #[must_use]
    pub const fn with_read_failure(self, failure: &'a OnceCell<ReadFailure>) -> Self {
        Self { failure: Some(failure), ..self }
    }

    /// Handles one packet and returns the next step.
    pub fn respond(&self, packet: &[u8], transport: Transport) -> Step {
        match codec::decode(packet) {
            Ok(request) => self.first_pass(request, transport),
            Err(rejected) => match codec::encode_rejection(rejected) {
                Some(reply) => Step::Reply(reply.to_vec()),
                None => Step::Ignore,
            },
        }
    }

    /// Builds the reply after the recursors have been queried. A CNAME whose target could not be
    /// resolved is returned without addresses. Returns `None` only if even an empty reply cannot be
    /// encoded.
    pub fn finish(
        &self,
        request: &Request,
        resolved: &Resolved,
        transport: Transport,
    ) -> Option<Vec<u8>> {
        let draft = match self.zone.classify(&request.name) {
            NameClass::Zone { labels, client_zone, zone } => {
                let capacity = Capacity::new(request, transport, &self.zone.config);
                let question = question(request, &labels, &client_zone, zone, capacity);
                self.answerer(request, Some(resolved)).answer(&question)
            }
            NameClass::Reverse(_) | NameClass::External => {
                Draft::non_authoritative(Rcode::ServFail)
            }
        };
        self.encode_reply(request, &draft, transport)
    }

    fn first_pass(&self, request: Request, transport: Transport) -> Step {
        if request.edns.is_some_and(|edns| edns.version != 0) {
            return self.reply(&request, &Draft::non_authoritative(Rcode::BadVers), transport);
        }
        // DS records belong to the parent zone (RFC 4035 section 3.1.4.1), which this server does
        // not serve.
        if request.kind.number() == TYPE_DS && self.zone.has_recursors() {
            return Step::Forward(Box::new(request));
        }
        let draft = match self.zone.classify(&request.name) {
            NameClass::External if self.zone.has_recursors() => {
                return Step::Forward(Box::new(request));
            }
            NameClass::External => Draft::non_authoritative(Rcode::Refused),
            _ if !matches!(request.class, CLASS_IN | CLASS_ANY) => {
                Draft::non_authoritative(Rcode::Refused)
            }
            NameClass::Reverse(labels) => {
                let answerer = self.answerer(&request, None);
                let ip = reverse::parse_address(&labels);
                match answerer.answer_reverse(&request.name, request.kind, ip) {
                    Some(draft) => draft,
                    None if self.zone.has_recursors() => return Step::Forward(Box::new(request)),
                    None if self.zone.has_next_resolver => Draft::non_authoritative(Rcode::Refused),
                    None => answerer.nxdomain(self.zone.domain()),
                }
            }
            NameClass::Zone { labels, client_zone, zone } => {
                let answerer = self.answerer(&request, None);
                let capacity = Capacity::new(&request, transport, &self.zone.config);
                let draft =
                    answerer.answer(&question(&request, &labels, &client_zone, zone, capacity));
                // NS and SOA questions are answered even without a valid ACL token. The answer then
                // omits the list of servers.
                let is_zone_query = matches!(request.kind, RecordType::Ns | RecordType::Soa);
                if !is_zone_query && let Some(failure) = self.failure.and_then(OnceCell::get) {
                    let hint = match failure {
                        ReadFailure::Unavailable => None,
                        ReadFailure::Rejected(message) => Some(message.clone()),
                    };
                    let draft = Draft { hint, ..Draft::non_authoritative(Rcode::ServFail) };
                    return self.reply(&request, &draft, transport);
                }
                let names = answerer.unresolved.into_inner();
                if !names.is_empty() {
                    let kind = match request.kind {
                        RecordType::Aaaa => RecordType::Aaaa,
                        _ => RecordType::A,
                    };
                    let context = self.context;
                    return Step::Resolve(Box::new(PendingAnswer {
                        request,
                        names,
                        kind,
                        context,
                    }));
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
            context: self.context,
            supports_edns: request.edns.is_some(),
            resolved,
            unresolved: RefCell::default(),
        }
    }

    fn reply(&self, request: &Request, draft: &Draft, transport: Transport) -> Step {
        self.encode_reply(request, draft, transport).map_or(Step::Ignore, Step::Reply)
    }

    fn encode_reply(
        &self,
        request: &Request,
        draft: &Draft,
        transport: Transport,
    ) -> Option<Vec<u8>> {
        truncate::encode_truncated(request, draft, transport, &self.zone.config)
    }
}

fn question<'q>(
    request: &'q Request,
    labels: &'q [&'q [u8]],
    client_zone: &'q DomainName,
    zone: &'q DomainName,
    capacity: Capacity,
) -> Question<'q> {
    Question {
        name: &request.name,
        kind: request.kind,
        labels,
        client_zone,
        zone,
        remaining_cnames: MAX_CNAME_DEPTH,
        capacity,
    }
}
