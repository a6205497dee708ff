//! One part of a staged update.
//!
//! The stored value of a part is its [`ServicePatch`]. It is held encoded, because freeing the
//! decoded rows of all parts would delay the commands that follow their publication.
//!
//! A part also caches its prepared form, which is neither stored nor compared. All store versions
//! share the cache, and the first publication empties it. A server that finds it empty, as after
//! loading a snapshot, prepares the part again.

use std::{
    fmt,
    sync::{Mutex, PoisonError},
};

use model::{ServiceName, Str};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use super::{
    key_order::KeyOrder,
    prepared::{PatchNames, PreparedPatch},
};
use crate::{msgpack, service_patch::ServicePatch};

pub(crate) struct StagedPart {
    namespace: Str,
    name: ServiceName,
    encoded: Box<[u8]>,
    prepared: Mutex<Option<PreparedPatch>>,
    /// Cached like `prepared`. It covers this part and the preceding ones, and moves to the next.
    order: Mutex<Option<KeyOrder>>,
}

impl StagedPart {
    /// Returns `None` if the patch cannot be encoded, which one from a log entry always can.
    pub(crate) fn new(
        patch: &ServicePatch,
        prepared: Option<PreparedPatch>,
        order: Option<KeyOrder>,
    ) -> Option<Self> {
        Some(Self {
            namespace: patch.namespace.clone(),
            name: patch.name.clone(),
            encoded: msgpack::write(Vec::new(), patch).ok()?.into(),
            prepared: Mutex::new(prepared),
            order: Mutex::new(order),
        })
    }

    /// Returns `true` if `next` changes the same service.
    pub(crate) fn is_continued_by(&self, next: &ServicePatch) -> bool {
        next.is_for(&self.namespace, &self.name)
    }

    pub(crate) fn decode(&self) -> Option<ServicePatch> {
        msgpack::read(&self.encoded).ok()
    }

    pub(crate) fn take_order(&self) -> Option<KeyOrder> {
        self.order.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Empties the cache, and returns the prepared form if it was made for `names`.
    pub(crate) fn take_prepared(&self, names: &PatchNames) -> Option<PreparedPatch> {
        let prepared = self.prepared.lock().unwrap_or_else(PoisonError::into_inner).take();
        prepared.filter(|prepared| prepared.names == *names)
    }
}

impl Serialize for StagedPart {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.decode() {
            Some(patch) => patch.serialize(to),
            None => Err(ser::Error::custom("a staged part cannot be decoded")),
        }
    }
}

impl<'de> Deserialize<'de> for StagedPart {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let patch = ServicePatch::deserialize(from)?;
        Self::new(&patch, None, None)
            .ok_or_else(|| de::Error::custom("a staged part cannot be encoded"))
    }
}

impl fmt::Debug for StagedPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("StagedPart").field(&self.decode()).finish()
    }
}
