//! One version of everything. Cloning shares all rows; a reader holds an `Arc` to a version and
//! never a lock.

use crate::{
    Reply, RequestId, TableId,
    config_index::ConfigIndex,
    remembered::Replies,
    table::{AnyTable, Table},
    tables::tables,
};

macro_rules! store {
    ($($(#[$key:meta])* $table:ident: $id:ident of $row:ty,)*) => {
        /// All tables at one index.
        #[derive(Clone, Debug)]
        pub struct Store {
            /// Index of the last applied command.
            pub(crate) index: u64,
            /// Index of the last restore of an archive: no answer's index is below it.
            pub(crate) base: u64,
            /// What restores have added to the indexes of the log, so that none falls.
            pub(crate) shift: u64,
            /// The leader's clock at the last command, milliseconds; it never falls.
            pub(crate) now: u64,
            $($(#[$key])* pub(crate) $table: Table<$row>,)*
            /// Commands up to this version may be proposed.
            pub(crate) apply_version: u32,
            /// The last replies, so that a retried write is applied once.
            pub(crate) replies: Replies,
            /// Derived from `config`, and not stored.
            pub(crate) config_index: ConfigIndex,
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
                    replies: Replies::default(),
                    config_index: ConfigIndex::default(),
                }
            }
        }

        impl Store {
            /// Every table, whatever its rows are.
            pub(crate) fn each_table(&self) -> impl Iterator<Item = &dyn AnyTable> {
                [$(&self.$table as &dyn AnyTable),*].into_iter()
            }

            /// Whether no table was written since `other` was cloned from this store, or the other
            /// way round.
            pub(crate) fn has_tables_of(&self, other: &Self) -> bool {
                $(self.$table.is_same(&other.$table))&&*
            }

            /// Every table, to be changed.
            pub(crate) fn each_table_mut(&mut self) -> impl Iterator<Item = &mut dyn AnyTable> {
                [$(&mut self.$table as &mut dyn AnyTable),*].into_iter()
            }
        }
    };
}

tables!(store);

impl Store {
    /// Index of the last applied command, 0 before any.
    pub const fn index(&self) -> u64 {
        self.index
    }

    /// Index at which an archive was restored last, 0 before any. The versions before and after it
    /// have nothing to do with each other.
    pub const fn restored_at(&self) -> u64 {
        self.base
    }

    /// The answer to a request that was applied before, for a client that sends it again, perhaps
    /// by way of another agent. Requests are remembered for five minutes.
    pub fn reply_to(&self, request: RequestId) -> Option<&Reply> {
        self.replies.of(request)
    }

    /// The leader's clock at the last command, milliseconds since the Unix epoch.
    pub const fn now(&self) -> u64 {
        self.now
    }
}
