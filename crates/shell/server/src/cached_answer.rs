//! An answer that several readers may hold. It is made once, and encoded once for each form that
//! readers want.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use crate::{
    Answer,
    filtered_pages::FilteredPages,
    peers::Seen,
    rt::channel::{OwnedSemaphorePermit, Semaphore},
    watch::Registration,
};

/// Number of encoded forms that are kept for one answer: the first ones.
const MAX_FORMS: usize = 8;
/// Size of the largest encoded form that is kept, in bytes. A larger one is made anew for each
/// reader.
const MAX_FORM_BYTES: usize = 1024 * 1024;
/// Length of the longest name of a form that is kept, in bytes. A form with a longer name is made
/// anew for each reader.
const MAX_NAME_BYTES: usize = 1024;

/// An answer with its index and its encoded forms. It knows when it is out of date.
#[derive(Debug)]
pub struct CachedAnswer {
    answer: Answer,
    index: u64,
    /// What this is a part of, for a caller who may not see all.
    whole: Option<Arc<Self>>,
    /// `None` if the answer belongs to a single reader.
    sharing: Option<Sharing>,
    forms: Mutex<Vec<Form>>,
    /// For a UI page: its ACL-filtered versions.
    filtered: FilteredPages<Self>,
}

#[derive(Debug)]
struct Sharing {
    registration: Registration,
    /// What the answer says of streams with peers; `None` if it says nothing of them.
    streams: Option<Seen>,
    /// Room for the encoded forms of all answers: one permit a byte.
    room: Arc<Semaphore>,
}

#[derive(Debug)]
struct Form {
    name: Box<str>,
    bytes: Bytes,
    _room: OwnedSemaphorePermit,
}

impl CachedAnswer {
    /// An answer for a single reader.
    pub(crate) fn own(answer: Answer, index: u64) -> Arc<Self> {
        Arc::new(Self::new(answer, index, None))
    }

    /// What a caller sees of an answer.
    pub(crate) fn part(answer: Answer, whole: Arc<Self>) -> Arc<Self> {
        let index = whole.index;
        Arc::new(Self { whole: Some(whole), ..Self::new(answer, index, None) })
    }

    fn new(answer: Answer, index: u64, sharing: Option<Sharing>) -> Self {
        let (forms, filtered) = (Mutex::default(), FilteredPages::default());
        Self { answer, index, whole: None, sharing, forms, filtered }
    }

    pub(crate) const fn filtered_pages(&self) -> &FilteredPages<Self> {
        &self.filtered
    }

    /// An answer to share between readers until `registration` fires or `streams` is out of date.
    /// Its encoded forms take permits of `room`.
    pub(crate) fn shared(
        answer: Answer,
        index: u64,
        registration: Registration,
        streams: Option<Seen>,
        room: Arc<Semaphore>,
    ) -> Arc<Self> {
        let sharing = Some(Sharing { registration, streams, room });
        Arc::new(Self::new(answer, index, sharing))
    }

    /// The answer.
    pub const fn answer(&self) -> &Answer {
        &self.answer
    }

    /// The answer's index, never 0.
    pub const fn index(&self) -> u64 {
        self.index
    }

    /// The answer itself, for a caller that changes it.
    pub fn into_answer(self: Arc<Self>) -> Answer {
        match Arc::try_unwrap(self) {
            Ok(own) => own.answer,
            Err(shared) => shared.answer.clone(),
        }
    }

    /// The answer in one encoded form, such as filtered or indented. It is made once for all
    /// readers who want the same form; `form` is its name.
    ///
    /// # Errors
    /// The errors of `encode`.
    pub fn encoded<E>(
        &self,
        form: &str,
        encode: impl FnOnce(&Answer) -> Result<Vec<u8>, E>,
    ) -> Result<Bytes, E> {
        if let Some(kept) = self.forms().iter().find(|kept| *kept.name == *form) {
            return Ok(kept.bytes.clone());
        }
        let bytes = Bytes::from(encode(&self.answer)?);
        if let Some(room) = self.room_for(form, &bytes) {
            let mut kept = self.forms();
            // Another reader may have added the same form meanwhile.
            if kept.len() < MAX_FORMS && kept.iter().all(|kept| *kept.name != *form) {
                kept.push(Form { name: form.into(), bytes: bytes.clone(), _room: room });
            }
        }
        Ok(bytes)
    }

    fn forms(&self) -> MutexGuard<'_, Vec<Form>> {
        // A panic while the lock was held leaves the values usable.
        self.forms.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn room_for(&self, form: &str, bytes: &Bytes) -> Option<OwnedSemaphorePermit> {
        let sharing = self.sharing.as_ref()?;
        let may_stay = bytes.len() <= MAX_FORM_BYTES && form.len() <= MAX_NAME_BYTES;
        let size = u32::try_from(bytes.len()).ok().filter(|_| may_stay)?;
        Arc::clone(&sharing.room).try_acquire_many_owned(size).ok()
    }

    /// Waits until the answer may have changed. Never returns if the answer is not shared.
    pub async fn changed(&self) {
        match &self.whole.as_deref().unwrap_or(self).sharing {
            Some(Sharing { registration, streams: Some(streams), .. }) => {
                // In a box, so that those who wait for rows alone do not need its room.
                Box::pin(async {
                    tokio::select! {
                        () = registration.changed() => {}
                        () = streams.changed() => {}
                    }
                })
                .await;
            }
            Some(sharing) => sharing.registration.changed().await,
            None => std::future::pending().await,
        }
    }

    /// Whether nothing that the answer depends on has changed.
    pub(crate) fn is_current(&self) -> bool {
        self.sharing.as_ref().is_some_and(|sharing| {
            !sharing.registration.has_changed()
                && sharing.streams.as_ref().is_none_or(Seen::is_current)
        })
    }

    /// How many rows and ranges the answer watches.
    pub(crate) fn watched(&self) -> usize {
        self.sharing.as_ref().map_or(0, |sharing| sharing.registration.watched())
    }
}
