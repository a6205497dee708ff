//! Wall clock time, for certificate validity.

use model::Timestamp;

pub(crate) fn now() -> Timestamp {
    Timestamp::from_millis(raft::rt::unix_millis())
}
