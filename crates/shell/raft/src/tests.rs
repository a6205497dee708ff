//! Runs openraft's storage test suite, in memory and on disk.

mod adoption;
mod clocks;
mod cluster;
mod comparison;
mod damage;
mod elections;
mod full_disk;
mod gap_filler;
mod old_images;
mod reconfiguration;
mod replication;
mod stalls;

use openraft::{
    StorageError,
    testing::log::{StoreBuilder, Suite},
};
use tempfile::TempDir;

use crate::{
    failure::HealthTracker,
    log::{DiskLog, LogStore},
    machine::StateMachine,
    snapshot::Snapshots,
    types::TypeConfig,
    version::StoreVersion,
};
use gap_filler::GapFiller;

struct InMemory;
struct OnDisk;

fn start_stores(disk: DiskLog, snapshots: Snapshots) -> (LogStore, GapFiller) {
    let health = HealthTracker::default();
    let log = LogStore::start(disk, 0, health.clone()).unwrap();
    let machine =
        StateMachine::start(StoreVersion::default(), snapshots, health, state::APPLY_VERSION);
    (log, GapFiller(machine.unwrap()))
}

impl StoreBuilder<TypeConfig, LogStore, GapFiller> for InMemory {
    async fn build(&self) -> Result<((), LogStore, GapFiller), StorageError<TypeConfig>> {
        let (log, machine) = start_stores(DiskLog::in_memory().unwrap(), Snapshots::in_memory());
        Ok(((), log, machine))
    }
}

impl StoreBuilder<TypeConfig, LogStore, GapFiller, TempDir> for OnDisk {
    async fn build(&self) -> Result<(TempDir, LogStore, GapFiller), StorageError<TypeConfig>> {
        let directory = tempfile::tempdir().unwrap();
        let disk = DiskLog::open(&directory.path().join("raft.db")).unwrap();
        let (snapshots, _) = Snapshots::open(directory.path()).unwrap();
        let (log, machine) = start_stores(disk, snapshots);
        Ok((directory, log, machine))
    }
}

async fn run_suite<B, G>(builder: &B)
where
    B: StoreBuilder<TypeConfig, LogStore, GapFiller, G>,
    G: Send + Sync,
{
    macro_rules! run {
        ($($test:ident)*) => {$(
            let (_guard, log, machine) = builder.build().await.unwrap();
            let result = Suite::<TypeConfig, LogStore, GapFiller, B, G>::$test(log, machine).await;
            assert!(result.is_ok(), concat!(stringify!($test), ": {:?}"), result);
        )*};
    }
    run!(
        last_membership_in_log_initial last_membership_in_log last_membership_in_log_multi_step
        get_membership_initial get_membership_from_log_and_empty_sm get_membership_from_empty_log_and_sm
        get_membership_from_log_le_sm_last_applied get_membership_from_log_gt_sm_last_applied_1
        get_membership_from_log_gt_sm_last_applied_2 get_initial_state_without_init
        get_initial_state_membership_from_empty_log_and_sm get_initial_state_membership_from_sm_inlog_is_smaller
        get_initial_state_membership_from_log_insm_is_smaller get_initial_state_with_state
        get_initial_state_last_log_gt_sm get_initial_state_last_log_lt_sm get_initial_state_inverted_log_order
        get_initial_state_conflict_at_same_index get_initial_state_log_ids get_initial_state_re_apply_committed
        get_initial_state_last_log_lt_sm_past_snapshot get_initial_state_sm_lt_purged last_applied_state
        save_vote get_log_entries limited_get_log_entries leader_bounded_stream entries_stream try_get_log_entry
        log_reader_reads_new_entries initial_logs get_log_state get_log_id last_id_in_log
        purge_logs_upto_0 purge_logs_upto_5 purge_logs_upto_20
        delete_logs_after_11 delete_logs_after_5 delete_logs_after_0 delete_logs_after_none
        append_to_log snapshot_meta snapshot_meta_optional apply_single apply_multiple
    );
    Suite::transfer_snapshot(builder).await.unwrap();
}

#[tokio::test]
async fn openraft_suite_passes_in_memory() {
    run_suite(&InMemory).await;
}

#[tokio::test]
async fn openraft_suite_passes_on_disk() {
    run_suite(&OnDisk).await;
}
