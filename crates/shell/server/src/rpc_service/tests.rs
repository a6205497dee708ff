//! Replays the recordings of the server's methods. Those with private messages are checked beside
//! their types.

use model::{Secret, Str};

use super::*;
use crate::{
    ClusterStatus,
    acl::TokenRules,
    leader::request::{Forwarded, LeaderRequest, Served, TxnResponse},
    read::{barrier::ReadIndex, rpc_query::QueryResponse},
    test_recordings::{check_message, check_method},
};

#[test]
fn writes_keep_their_released_format() {
    check_method::<Forwarded<LeaderRequest>, Served>(SUBMIT);
}

#[test]
fn results_keep_their_released_format() {
    check_message::<QueryResponse>(READ, "result");
    check_message::<TokenRules>(READ, "token");
}

#[test]
fn other_methods_keep_their_released_format() {
    assert_eq!(RAFT, "raft");
    check_method::<ReadIndex, u64>(READ_INDEX);
    check_method::<ReadTxn, TxnResponse>(READ_TXN);
    check_method::<(), (ClusterStatus, u64)>(STATUS);
    check_method::<(), u64>(READY);
    check_method::<u64, ()>(archives::SETTLE);
    check_method::<server_probe::Inquiry, server_probe::Description>(server_probe::DESCRIBE);
    check_method::<proxy_status::Cursor, proxy_status::Changes>(proxy_status::CHANGES_METHOD);
    check_method::<Vec<crate::ReportProxies>, ()>(proxy_status::STREAMS_METHOD);
    check_method::<(), (Str, Option<u64>)>(agent_ca::REVISION);
    check_method::<(), model::standby::ServerReport>(standby::REPORT);
    check_method::<(Str, Secret<String>), ()>(standby::INVITE);
}
