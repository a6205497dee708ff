//! Implements `Query` for tuples, vectors and options of queries. All parts read the same version
//! of the store. The caller needs the permissions of every part, and each part applies its own ACL
//! filter.

use model::acl::Required;

use super::{KeyListPolicy, LeaderView, Query};
use crate::Reader;

macro_rules! tuple_query {
    ($($part:ident $at:tt),+) => {
        impl<$($part: Query),+> Query for ($($part,)+) {
            type Output = ($($part::Output,)+);

            const READS_STREAMS: bool = $($part::READS_STREAMS)||+;

            fn run(&self, reader: &Reader<'_>, leader: &dyn LeaderView) -> Self::Output {
                ($(self.$at.run(reader, leader),)+)
            }

            fn required_permissions(&self, key_list_policy: KeyListPolicy) -> Required {
                Required::All(vec![$(self.$at.required_permissions(key_list_policy)),+])
            }

            fn is_filtered(&self) -> bool {
                $(self.$at.is_filtered())||+
            }

            fn is_cacheable(&self) -> bool {
                $(self.$at.is_cacheable())||+
            }

            fn row_count(output: &Self::Output) -> usize {
                [$($part::row_count(&output.$at)),+].iter().sum()
            }
        }
    };
}

tuple_query!(A 0, B 1);
tuple_query!(A 0, B 1, C 2);

/// Implements [`Query`] for a container of queries of one type, with one result for each.
macro_rules! container_query {
    ($container:ident, $map:expr) => {
        impl<Q: Query> Query for $container<Q> {
            type Output = $container<Q::Output>;

            const READS_STREAMS: bool = Q::READS_STREAMS;

            fn run(&self, reader: &Reader<'_>, leader: &dyn LeaderView) -> Self::Output {
                $map(self.iter().map(|part| part.run(reader, leader)))
            }

            fn required_permissions(&self, key_list_policy: KeyListPolicy) -> Required {
                Required::All(
                    self.iter().map(|part| part.required_permissions(key_list_policy)).collect(),
                )
            }

            fn is_filtered(&self) -> bool {
                self.iter().any(Q::is_filtered)
            }

            fn is_cacheable(&self) -> bool {
                self.iter().any(Q::is_cacheable)
            }

            fn row_count(output: &Self::Output) -> usize {
                output.iter().map(Q::row_count).sum()
            }
        }
    };
}

container_query!(Vec, Iterator::collect);
container_query!(Option, Iterator::last);
