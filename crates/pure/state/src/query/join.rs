//! The query for join tokens.

use model::{
    Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
    join::JoinTokenInfo,
};
use serde::{Deserialize, Serialize};

use super::{Filter, KeyListPolicy, StoreQuery};
use crate::{Key, Reader};

/// Query for a partition's join tokens, oldest first.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct JoinTokenList {
    pub partition: Str,
}

impl StoreQuery for JoinTokenList {
    type Rows = Vec<JoinTokenInfo>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let rows = reader.range(&reader.store.join_tokens, &Key::of(&[]));
        let all = rows.into_iter().map(|(_, token)| &token.info);
        let mut tokens: Vec<_> = all.filter(|it| it.partition == self.partition).cloned().collect();
        tokens.sort_by_key(|token| token.create_time);
        tokens
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Acl, Read, &Tenancy::of_partition(&self.partition))
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}
