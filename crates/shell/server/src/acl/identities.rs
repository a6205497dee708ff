//! Who has asked lately. Somebody is remembered until their token, its roles or their policies
//! change, so that a change counts for the very next request, and a request costs one look-up.

use std::{collections::HashMap, sync::Arc};

use model::{Str, acl::Authorizer};
use parking_lot::{Mutex, MutexGuard};

use super::{identity::Identity, rule_cache::RuleCache};
use crate::ServerOptions;

/// Number of tokens that are remembered: about a kilobyte each, plus the rules that they share.
/// When there are more, all are resolved again.
const MOST: usize = 16_384;

/// Everybody who has asked lately.
#[derive(Debug)]
pub(crate) struct Identities {
    /// Whoever needs no token.
    pub(crate) unlimited: Arc<Identity>,
    /// The holder of this agent's recovery token.
    pub(crate) recovery: Arc<Identity>,
    /// The compiled rules that the remembered tokens share.
    pub(crate) rules: RuleCache,
    /// By the fingerprint of the secret.
    known: Mutex<HashMap<Str, Arc<Identity>>>,
}

impl Identities {
    pub(crate) fn new(options: &ServerOptions) -> Self {
        let node = &options.node_name;
        Self {
            unlimited: Arc::new(Identity::unlimited()),
            recovery: Arc::new(Identity::fixed(
                format!("agent-recovery:{node}").into(),
                Authorizer::recovery(node),
            )),
            rules: RuleCache::new(options.datacenter.clone(), options.acl.default_policy),
            known: Mutex::default(),
        }
    }

    /// The holder of the secret with this fingerprint, if their rights are still the same.
    pub(crate) fn find(&self, key: &Str) -> Option<Arc<Identity>> {
        self.known().get(key).filter(|known| known.is_current()).cloned()
    }

    pub(crate) fn remember(&self, key: Str, identity: Arc<Identity>) {
        let mut known = self.known();
        if known.len() >= MOST {
            known.retain(|_, identity| identity.is_current());
            if known.len() >= MOST {
                known.clear();
            }
        }
        known.insert(key, identity);
    }

    fn known(&self) -> MutexGuard<'_, HashMap<Str, Arc<Identity>>> {
        self.known.lock()
    }
}
