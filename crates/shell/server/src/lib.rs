//! Runs Raft over the store, does the leader's duties, and talks with peers. The way in is the
//! [`Door`]: callers say who they are, and bring a question, a command or an operation.

mod door;
mod gateway_certificate;
mod handle;

mod identification;
mod identities;
mod identity;
mod rule_cache;

mod answer_cache;
mod cached_answer;
mod filtered_pages;
mod question;
mod read;

mod operation;

mod command_metrics;
mod error;
mod health;
mod options;
mod status;

mod provider_keys;
mod session_timers;
mod signing_pace;
mod streams;

mod archives;
mod duties;
mod peers;

mod grpc;

mod addresses;
mod fetch;

pub mod dial;

use raft::{rt, watch};

pub use archives::{ArchiveUpload, RestoreArchive, SaveArchive, SavedArchive};
pub use cached_answer::CachedAnswer;
pub use door::{Door, Transacted};
pub use error::RpcError;
pub use handle::Server;
pub use health::ServerHealth;
pub use identity::Identity;
pub use operation::{
    AclObject, AskForProof, BeginOidc, BootstrapAcl, ChangeIntention, CreateSession, DeletePeering,
    Establish, ExaminePeerings, GenerateToken, GeneratedToken, LogIn, Operate, Operation, Outcome,
    Proof, RemoveServer, RenewSession, RetryPeering, SetAclObject, SetCa, SetPreparedQuery,
    SetToken, SignLeaf, SignedLeaf, TransferLeadership,
};
pub use options::ServerOptions;
pub use question::{Answer, Clusters, Question, RowSet};
pub use raft::OpenError;
pub use read::{Consistency, ReadAnswer, ReadOptions};
pub use status::{ClusterStatus, ServerStatus};

#[cfg(test)]
mod tests;
