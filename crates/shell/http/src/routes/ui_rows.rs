//! The rows for the lists of the web UI: from the catalogs of this cluster and all its peers, or
//! with `?peer=` from one.

use std::sync::Arc;

use model::{CheckServiceNode, GatewayService, HealthCheck, Node, Scope, Tenancy};
use server::{Answer as Several, Clusters, Question, RowSet};
use state::Answer;

use crate::{
    call::{Call, read::Read},
    error::Failure,
    response::{meta::Meta, reply::Reply},
};

/// Rows of several catalogs, local ones first.
#[derive(Debug, Default)]
pub(super) struct Rows {
    pub(super) nodes: Vec<Arc<Node>>,
    pub(super) instances: Vec<CheckServiceNode>,
    pub(super) checks: Vec<Arc<HealthCheck>>,
    pub(super) gateways: Vec<GatewayService>,
}

impl Rows {
    pub(super) fn of(answers: impl IntoIterator<Item = Answer>) -> Result<Self, Failure> {
        let mut rows = Self::default();
        for answer in answers {
            match answer {
                Answer::Nodes(found) => rows.nodes.extend(found),
                Answer::Instances(found) => rows.instances.extend(found),
                Answer::Checks(found) => rows.checks.extend(found),
                Answer::GatewayServices(found) => rows.gateways.extend(found),
                Answer::Peerings(_) => {}
                _ => return Err(Failure::mismatch()),
            }
        }
        Ok(rows)
    }
}

/// Reads rows, and answers 200 with what `print` makes of them, once for all who ask for the same;
/// `shape` names what it does.
pub(super) async fn shared<F: Future<Output = Result<Vec<u8>, Failure>>>(
    call: &Call,
    question: Question,
    shape: &'static str,
    print: impl FnOnce(Rows) -> F,
) -> Result<(Reply, Meta), Failure> {
    let Read { answer, meta } = call.ask(&question, call.read_request()?).await?;
    let printing = async {
        let rows = match answer.answer() {
            Several::Several(answers) => Rows::of(answers.iter().cloned())?,
            Several::One(answer) => Rows::of([answer.clone()])?,
            Several::Executed(_)
            | Several::Plan(_)
            | Several::Callers(_)
            | Several::PeerState(_)
            | Several::Page(_) => return Err(Failure::mismatch()),
        };
        print(rows).await
    };
    let reply = call.shared_filtered(&answer, shape, printing).await?;
    Ok((reply, meta))
}

/// Asks for these rows: of this cluster and all its peers, or with `?peer=` of that one.
pub(super) fn about(call: &Call, tenancy: &Tenancy, rows: RowSet) -> Question {
    let (partition, namespace) = (tenancy.partition.clone(), tenancy.namespace.clone());
    match call.peer() {
        "" => Question::Catalogs { of: Clusters::All, partition, namespace, rows },
        peer => rows.of(&Scope::peer(&partition, peer), &namespace).into_iter().collect(),
    }
}

/// The answer with the headers that describe its data, and with `?peer=` the peer.
pub(super) async fn finish(call: &Call, reply: Reply, meta: &Meta) -> Result<Reply, Failure> {
    call.with_peer_meta(reply.with_meta(meta), meta).await
}
