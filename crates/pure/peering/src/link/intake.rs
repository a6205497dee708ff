//! The peer's resources: each is imported in order and answered when its import is done
//! (docs/internals/peering-protocol.md, "Acknowledgements").

use std::collections::{BTreeSet, VecDeque};

use model::QualifiedName;
use model::catalog::SIDECAR_SUFFIX;
use state::ImportedService;
use wire::Message;
use wire::peerstream::Operation;
use wire::peerstream::replication_message::{Proof, Request, Response};
use wire::status::Status;

use super::event::{Effect, Ticket};
use super::status::{Complaint, LinkStatus};
use crate::clip::clip;
use crate::identity::proxy_of;
use crate::import::{self, ListReader, LocalNames, instance_cost, qualified_name};
use crate::proof::{self, Digest, Held, Imported};
use crate::{Code, ImportError, ImportRequest, PeerList, Resource};

/// Number of waiting imports at which the caller should stop reading.
const PAUSE_IMPORTS: usize = 256;
/// Bytes of waiting imports and answers at which the caller should stop reading.
const PAUSE_BYTES: usize = 8 * 1024 * 1024;

/// Number of unsent answers at which the caller should stop reading. Far more than the peer's
/// window takes, so that two ends cannot wait for each other.
const PAUSE_ANSWERS: usize = 16 * 1024;

/// Bytes of waiting imports and answers at which the stream is ended, because the caller has read
/// on: a pause, one frame of any size, and some slack.
const MAX_BYTES: usize = 256 * 1024 * 1024;
/// Number of waiting imports and answers at which the stream is ended.
const MAX_WAITING: usize = 64 * 1024;

/// Bytes that a waiting response or answer counts for besides its text.
const ENTRY_BYTES: usize = 256;

/// Most proxies that are remembered until the first list. If a peer has more, those that an earlier
/// stream left behind are not found.
const MAX_PROXIES: usize = 65_536;

/// Most refused resources that are remembered. An honest peer has a few.
const MAX_REFUSED: usize = 1_024;
/// Most services that are remembered because they came without being listed.
const MAX_UNLISTED: usize = 1_024;

/// Most bytes of a nonce, which we echo. Official ones have 8.
const MAX_NONCE: usize = 256;

#[derive(Debug)]
pub(super) struct Intake {
    local: LocalNames,
    /// Only a dialer takes server addresses.
    is_dialer: bool,
    next_ticket: u64,
    lists: ListReader,
    imported: Imported,
    /// Synthetic proxies that came before the peer's first list, by their names in lower case;
    /// `None` after it.
    proxies: Option<BTreeSet<QualifiedName>>,
    /// The peer sends the proxies of what is on its first list before that list. Official builds do
    /// not.
    proxies_come_first: bool,
    /// The peer's newest list, as soon as it has come.
    listed: Option<PeerList>,
    /// Resources that were refused and have not been imported since.
    refused: BTreeSet<Held>,
    /// Services that came though the newest list did not name them.
    unlisted: BTreeSet<QualifiedName>,
    waiting: VecDeque<WaitingResponse>,
    answers: VecDeque<Request>,
    bytes: usize,
}

/// Why a response is not imported, or a stream not continued.
#[derive(Debug)]
pub(super) struct Rejection {
    pub(super) code: Code,
    pub(super) message: String,
}

/// A response whose answer is still to come.
#[derive(Debug)]
struct WaitingResponse {
    ticket: Ticket,
    resource: Option<Resource>,
    /// Type and name as the peer wrote them, clipped.
    url: String,
    id: String,
    nonce: String,
    bytes: usize,
    /// The names of a list.
    list: Option<PeerList>,
    /// How proofs count the resource, and its digest.
    entry: Option<(Held, Digest)>,
    result: Option<Result<(), Rejection>>,
}

impl Intake {
    pub(super) fn new(local: LocalNames, is_dialer: bool) -> Self {
        Self {
            local,
            is_dialer,
            next_ticket: 0,
            lists: ListReader::default(),
            imported: Imported::default(),
            proxies: Some(BTreeSet::new()),
            proxies_come_first: false,
            listed: None,
            refused: BTreeSet::new(),
            unlisted: BTreeSet::new(),
            waiting: VecDeque::new(),
            answers: VecDeque::new(),
            bytes: 0,
        }
    }

    pub(super) fn is_ready(&self) -> bool {
        self.waiting.len() < PAUSE_IMPORTS
            && self.answers.len() < PAUSE_ANSWERS
            && self.bytes < PAUSE_BYTES
    }

    pub(super) const fn backlog_bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn clear(&mut self) {
        self.waiting = VecDeque::new();
        self.answers = VecDeque::new();
        self.bytes = 0;
    }

    /// The peer is one of ours.
    pub(super) const fn expect_proxies_first(&mut self) {
        self.proxies_come_first = true;
    }

    /// Takes a response in; the imports to do, if it is sound. An error ends the stream.
    pub(super) fn take(&mut self, response: Response) -> Result<Vec<Effect>, Rejection> {
        let entries = self.waiting.len().saturating_add(self.answers.len());
        let length = response.encoded_len();
        let read = self.read(&response);
        let bytes = read.as_ref().map_or(0, rows_cost).saturating_add(length + ENTRY_BYTES);
        if self.bytes.saturating_add(bytes) > MAX_BYTES || entries >= MAX_WAITING {
            let message = "more resources than were taken in: wait for answers".to_owned();
            return Err(Rejection { code: Code::ResourceExhausted, message });
        }
        if response.nonce.len() > MAX_NONCE {
            let message = format!("nonce longer than {MAX_NONCE} bytes");
            return Err(Rejection { code: Code::InvalidArgument, message });
        }
        let ticket = self.ticket();
        let mut waiting = WaitingResponse {
            ticket,
            resource: Resource::from_url(&response.resource_url),
            url: clip(&response.resource_url).to_owned(),
            id: clip(&response.resource_id).to_owned(),
            nonce: response.nonce.clone(),
            bytes,
            list: None,
            entry: entry(&response),
            result: None,
        };
        let mut effects = Vec::new();
        match read {
            Ok(mut request) => {
                self.empty_if_unlisted(&mut request)?;
                if let Some(request) = self.left_over(&request) {
                    effects.push(Effect::Import(self.ticket(), request));
                }
                if let ImportRequest::List(names) = &request {
                    waiting.list = Some(names.clone());
                }
                effects.push(Effect::Import(ticket, request));
            }
            Err(refusal) => waiting.result = Some(Err(refusal)),
        }
        self.bytes = self.bytes.saturating_add(bytes);
        self.waiting.push_back(waiting);
        Ok(effects)
    }

    fn ticket(&mut self) -> Ticket {
        let ticket = Ticket(self.next_ticket);
        self.next_ticket = self.next_ticket.wrapping_add(1);
        ticket
    }

    /// Official builds send their list before its services, and may send a last change of a service
    /// after a list without it: it would stay here until the next list. (Ours send the list after
    /// its services.)
    ///
    /// # Errors
    /// When such a service is listed again: the peer believes that we have it, and sends it no
    /// more. A new stream brings everything anew.
    fn empty_if_unlisted(&mut self, request: &mut ImportRequest) -> Result<(), Rejection> {
        if self.proxies_come_first {
            return Ok(());
        }
        match request {
            ImportRequest::List(listed) => {
                if self.unlisted.iter().any(|name| listed.contains(name)) {
                    let message =
                        "a service that was no longer exported is exported again; starting over";
                    return Err(Rejection { code: Code::Unknown, message: message.to_owned() });
                }
                self.unlisted.clear();
                self.listed = Some(listed.clone());
            }
            ImportRequest::Service(service) if !self.lists(service) => {
                service.instances.clear();
                if self.unlisted.len() < MAX_UNLISTED {
                    self.unlisted.insert(qualified_name(service).folded());
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Whether the peer's newest list has the name, or says nothing of it.
    fn lists(&self, service: &ImportedService) -> bool {
        let name = qualified_name(service).folded();
        service.name.ends_with(SIDECAR_SUFFIX)
            || self.listed.as_ref().is_none_or(|listed| listed.contains(&name))
    }

    /// A peer withdraws the proxies that it sent on this stream. What it withdrew while there was
    /// no stream is told by the first list: a listed service whose proxy did not come has none (its
    /// proxy's name is not on any list, so that lists do not remove it).
    fn left_over(&mut self, request: &ImportRequest) -> Option<ImportRequest> {
        match request {
            ImportRequest::Service(service) if service.name.ends_with(SIDECAR_SUFFIX) => {
                if let Some(proxies) = &mut self.proxies {
                    proxies.insert(qualified_name(service).folded());
                }
                self.proxies.take_if(|proxies| proxies.len() > MAX_PROXIES);
                None
            }
            ImportRequest::List(list) => {
                let came = self.proxies.take().filter(|_| self.proxies_come_first)?;
                let unproxied = list.names().filter(|name| !came.contains(&proxy_of(name)));
                let unproxied: Vec<QualifiedName> = unproxied.cloned().collect();
                (!unproxied.is_empty()).then_some(ImportRequest::Unproxied(unproxied))
            }
            _ => None,
        }
    }

    fn read(&mut self, response: &Response) -> Result<ImportRequest, Rejection> {
        let invalid = |message| Rejection { code: Code::InvalidArgument, message };
        let (url, id) = (clip(&response.resource_url), clip(&response.resource_id));
        let Some(resource) = Resource::from_url(&response.resource_url) else {
            return Err(invalid(format!("received response for unknown resource type {url:?}")));
        };
        if response.nonce.is_empty() {
            return Err(invalid(format!("received response without a nonce for: {url}:{id}")));
        }
        if response.operation != Operation::Upsert as i32 {
            let operation = match response.operation {
                0 => Operation::Unspecified.as_str_name().to_owned(),
                number => number.to_string(),
            };
            return Err(invalid(format!("unsupported operation: {operation:?}")));
        }
        let Some(payload) = &response.resource else {
            return Err(invalid("received upsert response with no content".to_owned()));
        };
        let read = match resource {
            Resource::ServerAddresses if !self.is_dialer => Err(ImportError::DialingMode),
            _ => {
                import::read(resource, &response.resource_id, payload, &self.local, &mut self.lists)
            }
        };
        read.map_err(|cause| upsert_error(url, id, &cause.to_string()))
    }

    /// The server is done with an import; a ticket that does not wait is ignored.
    pub(super) fn imported(
        &mut self,
        ticket: Ticket,
        result: Result<(), String>,
        now: u64,
        status: &mut LinkStatus,
    ) {
        let found = self.waiting.iter_mut().find(|waiting| waiting.ticket == ticket);
        if let Some(waiting) = found
            && waiting.result.is_none()
        {
            waiting.result =
                Some(result.map_err(|cause| upsert_error(&waiting.url, &waiting.id, &cause)));
        }
        self.answer(now, status);
    }

    /// Answers all that are done, up to the first that is not: answers keep the peer's order.
    pub(super) fn answer(&mut self, now: u64, status: &mut LinkStatus) {
        while self.waiting.front().is_some_and(|first| first.result.is_some()) {
            let Some(WaitingResponse { resource, url, nonce, bytes, list, entry, result, .. }) =
                self.waiting.pop_front()
            else {
                return;
            };
            self.bytes = self.bytes.saturating_sub(bytes);
            let error = match result {
                Some(Err(refusal)) => {
                    let Rejection { code, message } = refusal;
                    status.last_refusal = Some(Complaint { at: now, message: message.clone() });
                    if let Some((held, _)) = entry {
                        self.imported.forget(&held);
                        if self.refused.len() < MAX_REFUSED {
                            self.refused.insert(held);
                        }
                    }
                    Some(Status { code: code.number(), message })
                }
                _ => {
                    status.last_receive = Some(now);
                    if let Some((held, digest)) = entry {
                        if self.refused.remove(&held) && self.refused.is_empty() {
                            status.last_refusal = None;
                        }
                        self.imported.put(held, digest);
                    }
                    if let Some(list) = list {
                        self.listed_anew(list, status);
                    }
                    None
                }
            };
            let resource_url = resource.map_or(url, |resource| resource.url().to_owned());
            let answer =
                Request { response_nonce: nonce, resource_url, error, ..Request::default() };
            self.bytes = self.bytes.saturating_add(cost(&answer));
            self.answers.push_back(answer);
        }
        status.importing = !self.waiting.is_empty();
        status.received_all = self.imported.is_complete();
    }

    /// A list was imported. What was refused and is not on it does not count any more.
    fn listed_anew(&mut self, list: PeerList, status: &mut LinkStatus) {
        let was_refused = !self.refused.is_empty();
        self.refused.retain(|held| match held {
            Held::Service(name) => list.contains(name),
            Held::Only(_) => true,
        });
        if was_refused && self.refused.is_empty() {
            status.last_refusal = None;
        }
        self.imported.retain(&list);
        status.imported = list;
    }

    /// Whether the peer's number is ours.
    pub(super) fn agrees_with(&self, proof: &Proof) -> bool {
        self.imported.agrees_with(proof)
    }

    pub(super) fn next_answer(&mut self) -> Option<Request> {
        let answer = self.answers.pop_front()?;
        self.bytes = self.bytes.saturating_sub(cost(&answer));
        Some(answer)
    }
}

/// How proofs count the resource of a response, and its digest; `None` for an unknown type.
fn entry(response: &Response) -> Option<(Held, Digest)> {
    let resource = Resource::from_url(&response.resource_url)?;
    let held = match resource {
        Resource::ExportedService => {
            Held::Service(import::imported_name(&response.resource_id).folded())
        }
        other => Held::Only(other),
    };
    let payload = response.resource.as_ref().map_or(&[][..], |payload| &payload.value);
    Some((held, proof::digest(resource, &response.resource_id, payload)))
}

/// Rows take more memory than their bytes on the wire: a tiny instance some hundred times as much.
fn rows_cost(request: &ImportRequest) -> usize {
    let ImportRequest::Service(service) = request else { return 0 };
    service.instances.iter().map(instance_cost).sum()
}

fn cost(answer: &Request) -> usize {
    ENTRY_BYTES.saturating_add(answer.encoded_len())
}

/// The refusal of an upsert, in the words of official builds.
fn upsert_error(url: &str, id: &str, cause: &str) -> Rejection {
    let message = format!("upsert error, ResourceURL: {url:?}, ResourceID: {id:?}: {cause}");
    Rejection { code: Code::Internal, message }
}

#[cfg(test)]
mod tests {
    use wire::Any;
    use wire::peerstream::{ExportedService, ExportedServiceList};
    use wire::service::{CheckServiceNode, Node, NodeService};

    use super::*;

    fn response(resource: Resource, id: &str, payload: &impl Message) -> Response {
        let url = resource.url().to_owned();
        Response {
            nonce: "1".into(),
            resource_url: url.clone(),
            resource_id: id.into(),
            resource: Some(Any { type_url: url, value: payload.encode_to_vec() }),
            operation: Operation::Upsert as i32,
        }
    }

    #[test]
    fn what_was_refused_is_missing_though_an_older_form_of_it_is_here() {
        let (mut intake, mut status) = (intake(), LinkStatus::default());
        let mut take = |response: Response, result: Result<(), String>| {
            let imports = intake.take(response).unwrap();
            for import in imports {
                let Effect::Import(ticket, _) = import else { continue };
                intake.imported(ticket, result.clone(), 1, &mut status);
            }
            intake.answer(1, &mut status);
            status.received_all
        };
        let web = || response(Resource::ExportedService, "web", &ExportedService::default());
        let list = ExportedServiceList { services: vec!["web".into()] };
        let list = || response(Resource::ExportedServiceList, "exported-service-list", &list);
        assert!(!take(web(), Ok(())));
        assert!(take(list(), Ok(())));
        assert!(!take(web(), Err("full".into())));
        assert!(take(web(), Ok(())));
        // It cannot even be read.
        let mut unread = web();
        unread.resource.as_mut().unwrap().value = vec![0xff];
        assert!(!take(unread, Ok(())));
        assert!(take(web(), Ok(())));
        assert!(!take(list(), Err("full".into())));
    }

    fn intake() -> Intake {
        let local = LocalNames { peer_name: "west".into(), partition: "default".into() };
        Intake::new(local, true)
    }

    /// Official builds may send the last change of a service after a list without it.
    #[test]
    fn what_is_not_on_an_official_peer_s_list_brings_no_instances() {
        let instance = CheckServiceNode {
            node: Some(Node { node: "n".into(), ..Node::default() }),
            service: Some(NodeService {
                id: "x".into(),
                service: "db".into(),
                ..NodeService::default()
            }),
            ..CheckServiceNode::default()
        };
        let service = ExportedService { nodes: vec![instance] };
        let late = || response(Resource::ExportedService, "db", &service);
        let list = ExportedServiceList { services: vec!["web".into()] };
        let list = || response(Resource::ExportedServiceList, "exported-service-list", &list);
        let imported = |intake: &mut Intake| match intake.take(late()).unwrap().pop() {
            Some(Effect::Import(_, ImportRequest::Service(service))) => service.instances.len(),
            other => panic!("{other:?}"),
        };
        let (mut official, mut ours) = (intake(), intake());
        ours.expect_proxies_first();
        assert_eq!(imported(&mut official), 1, "no list yet");
        official.take(list()).unwrap();
        ours.take(list()).unwrap();
        assert_eq!((imported(&mut official), imported(&mut ours)), (0, 1));
        let list = ExportedServiceList { services: vec!["web".into(), "db".into()] };
        let again = response(Resource::ExportedServiceList, "exported-service-list", &list);
        assert!(ours.take(again.clone()).is_ok());
        assert!(official.take(again).is_err(), "it would not be sent again");
    }

    #[test]
    fn spellings_of_one_name_do_not_pile_up() {
        let (mut intake, mut status) = (intake(), LinkStatus::default());
        for name in ["web", "Web", "WEB"] {
            let with_instances = ExportedService { nodes: vec![CheckServiceNode::default()] };
            let mut response = response(Resource::ExportedService, name, &with_instances);
            response.nonce = name.to_owned();
            intake.take(response).unwrap();
            let waiting = intake.waiting.back_mut().unwrap();
            // As if it had been imported.
            waiting.result = Some(Ok(()));
            intake.answer(1, &mut status);
        }
        assert_eq!(intake.imported.names(), 1);
    }

    #[test]
    fn proxies_without_a_list_do_not_pile_up() {
        let (mut intake, mut status) = (intake(), LinkStatus::default());
        for number in 0..=MAX_PROXIES {
            let name = format!("{number}{SIDECAR_SUFFIX}");
            let response = response(Resource::ExportedService, &name, &ExportedService::default());
            intake.take(response).unwrap();
            intake.waiting.clear();
            intake.bytes = 0;
            intake.answer(1, &mut status);
        }
        assert!(intake.proxies.is_none());
    }
}
