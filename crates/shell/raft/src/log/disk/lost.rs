//! Notices that another program has deleted or replaced the files of an open log.
//!
//! The open files then still hold every entry and the vote, so the writer copies them back. A file
//! that was overwritten in place has lost its content, and needs the repair of [`crate::scrub`].

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::Mutex;

use super::{
    DiskLog, Log, MetadataKey, View,
    folder::LogFileName,
    segment::{FramePosition, Segment},
};

#[derive(Debug, Default)]
pub(super) struct Losses {
    /// The number and the last frame of the segment that was active at the previous probe. Appends
    /// to a file that was overwritten with an older copy hide that from a look at its end.
    probed: Mutex<Option<(u64, FramePosition)>>,
    /// Set until the next commit has checked the names of the files.
    is_suspected: AtomicBool,
}

impl Losses {
    pub(super) fn take_suspicion(&self) -> bool {
        self.is_suspected.swap(false, Ordering::SeqCst)
    }
}

impl Log {
    /// Returns `false` for a log without anything to lose. That of a standby is among them, whose
    /// directory a migration renames.
    fn is_in_use(&self) -> bool {
        self.metadata.contains_key(&MetadataKey::Vote)
    }

    fn is_linked(&self, segment: &Segment) -> bool {
        // A rotation, also a failed one, renames the active segment before this index changes.
        self.folder.is_linked(LogFileName::Current, &*segment.file)
            && segment.number == self.current.number
            || self.folder.is_linked(LogFileName::Older(segment.number), &*segment.file)
    }
}

impl DiskLog {
    /// Returns `false` if a file may have lost its name or its content. Reads only a few bytes of
    /// each, and may err while a commit rotates or removes a segment.
    pub(in crate::log) fn probe(&self) -> bool {
        let Ok(view) = self.view() else { return true };
        let current = &view.0.current;
        let earlier = self.losses.probed.lock().replace((current.number, current.last_frame));
        let is_intact = |segment: &Segment| {
            let earlier = earlier.filter(|(number, _)| *number == segment.number);
            segment.probe(earlier.map(|(_, frame)| frame)).is_ok()
        };
        self.has_all_names(&view) && view.segments().all(is_intact)
    }

    fn has_all_names(&self, view: &View) -> bool {
        let log = &view.0;
        !log.is_in_use()
            || view.segments().all(|segment| log.is_linked(segment))
                && log.folder.is_linked(LogFileName::Current, &*log.current.file)
                && self.watermark.is_linked(&*log.folder)
    }

    /// Returns `true` if a start would not open the files that are being written.
    pub(in crate::log) fn has_lost_name(&self) -> bool {
        self.view().is_ok_and(|view| !self.has_all_names(&view))
    }

    /// Makes the next commit call [`Self::relink`].
    pub(in crate::log) fn request_relink(&self) {
        self.losses.is_suspected.store(true, Ordering::SeqCst);
    }

    /// Copies back the files that have lost their names. Only the writer may call this.
    pub(super) fn relink(&self, log: &mut Log) -> io::Result<()> {
        let folder = log.folder.clone();
        let is_active =
            !folder.is_linked(LogFileName::Older(log.current.number), &*log.current.file);
        let has_segments =
            log.is_linked(&log.current) && log.older.iter().all(|it| log.is_linked(it));
        if !log.is_in_use() || has_segments && self.watermark.is_linked(&*folder) {
            return Ok(());
        }
        folder.recreate(&*log.current.file)?;
        // The watermark comes first, so that a crash from here on cannot look like a first start.
        self.watermark.reopen(log);
        if has_segments {
            return Ok(());
        }
        // A directory from elsewhere may have segments that a start would take for this log's.
        for number in folder.older_segments()? {
            let is_own = log.older.iter().any(|segment| segment.number == number)
                || number == log.current.number && !is_active;
            if !is_own {
                folder.set_aside(LogFileName::Older(number))?;
            }
        }
        for position in 0..log.older.len() {
            let segment = &log.older[position];
            if !log.is_linked(segment) {
                let name = LogFileName::Older(segment.number);
                let copy = folder.relink(name, &*segment.file, segment.end)?;
                Arc::make_mut(&mut log.older[position]).replace_file(copy);
                self.publish(log.clone());
            }
        }
        if !log.is_linked(&log.current) {
            let copy = folder.relink(LogFileName::Current, &*log.current.file, log.current.end)?;
            log.current.replace_file(copy);
            self.publish(log.clone());
        }
        Ok(())
    }
}
