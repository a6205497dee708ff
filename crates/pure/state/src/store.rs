//! The replicated state: all tables as of one Raft index.
//!
//! A [`Store`] is a persistent (immutable, structurally shared) data structure: cloning shares all
//! rows, and a write copies only the tree paths that it changes. Readers hold an `Arc` to one
//! version and never take a lock.

use imbl::OrdSet;
use model::join::HostId;

use crate::{
    Reply, RequestId, TableId,
    config_index::ConfigIndex,
    feed_history::Histories,
    import_usage::UsageIndex,
    local_counts::LocalCounts,
    reply_cache::ReplyCache,
    table::{AnyTable, Table},
    tables::tables,
};

macro_rules! store {
    ($($(#[$key:meta])* $table:ident: $id:ident of $row:ty,)*) => {
        /// The replicated state: all tables as of one Raft index.
        #[derive(Clone, Debug)]
        pub struct Store {
            /// Index of the last applied command.
            pub(crate) index: u64,
            /// Index of the last snapshot restore. No query result has a lower index.
            pub(crate) base: u64,
            /// Offset added to log indexes to keep them monotonic across restores.
            pub(crate) shift: u64,
            /// The leader's clock at the last command, in milliseconds. Never decreases.
            pub(crate) now: u64,
            $($(#[$key])* pub(crate) $table: Table<$row>,)*
            /// The cluster's apply version. Only commands introduced up to this version may be
            /// proposed.
            pub(crate) apply_version: u32,
            /// Cache of recent replies, used to deduplicate retried writes.
            pub(crate) replies: ReplyCache,
            /// Lookup index over the `config` table. It is rebuilt on load and is not part of
            /// snapshots.
            pub(crate) config_index: ConfigIndex,
            /// Size of the imported catalog rows. It is recounted on load and is not part of
            /// snapshots.
            pub(crate) import_usage: UsageIndex,
            /// Numbers of local catalog rows. They are recounted on load too.
            pub(crate) local_counts: LocalCounts,
            /// The ID and key of each row of `joined_hosts` that has an ID. Rebuilt on load.
            pub(crate) host_keys: OrdSet<(HostId, crate::Key)>,
            /// Recent changes to instances. They are not part of snapshots.
            pub(crate) feed: Histories,
        }

        impl Default for Store {
            fn default() -> Self {
                Self {
                    index: 0,
                    base: 0,
                    shift: 0,
                    now: 0,
                    $($table: Table::new(TableId::$id),)*
                    apply_version: 1,
                    replies: ReplyCache::default(),
                    config_index: ConfigIndex::default(),
                    import_usage: UsageIndex::default(),
                    local_counts: LocalCounts::default(),
                    host_keys: OrdSet::new(),
                    feed: Histories::default(),
                }
            }
        }

        impl Store {
            /// Iterates over all tables, type-erased.
            pub(crate) fn each_table(&self) -> impl Iterator<Item = &dyn AnyTable> {
                [$(&self.$table as &dyn AnyTable),*].into_iter()
            }

            pub(crate) fn each_table_mut(&mut self) -> impl Iterator<Item = &mut dyn AnyTable> {
                [$(&mut self.$table as &mut dyn AnyTable),*].into_iter()
            }
        }

        /// Returns `true` if no table was written since one store was cloned from the other.
        pub(crate) fn share_tables(one: &Store, other: &Store) -> bool {
            $(one.$table.is_same(&other.$table))&&*
        }
    };
}

tables!(store);

impl Store {
    /// Returns the index of the last applied command, or 0 if there is none.
    pub const fn index(&self) -> u64 {
        self.index
    }

    /// Returns the index of the last snapshot restore, or 0 if there was none. Store versions from
    /// before and after a restore have unrelated contents.
    pub const fn restored_at(&self) -> u64 {
        self.base
    }

    /// Returns an index that rises with every write or deletion of a config entry.
    pub fn config_index(&self) -> u64 {
        self.config.max_index().max(self.base)
    }

    /// Returns the reply to a request that was already applied, for a client that retries, possibly
    /// through another agent. Replies are cached for five minutes.
    pub fn cached_reply(&self, request: RequestId) -> Option<&Reply> {
        self.replies.get(request)
    }

    /// Returns `true` if `request` has no cached reply but may have been applied after the store
    /// index `first_attempt_index`. Applying a retry could then repeat the write.
    pub fn may_have_evicted(&self, request: RequestId, first_attempt_index: u64) -> bool {
        self.replies.evicted_index > first_attempt_index && self.replies.get(request).is_none()
    }

    /// Returns the log time of the last command, in milliseconds since the Unix epoch.
    pub const fn now(&self) -> u64 {
        self.now
    }
}
