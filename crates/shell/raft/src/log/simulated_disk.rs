//! A simulated in-memory disk that can fill up, stall syncs and lose unsynced data.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::disk::folder::{LogDirectory, LogFileName, RandomAccessFile};
use crate::rt;
#[cfg(test)]
pub(crate) use tests::Crash;

/// The contents of all files on a simulated disk, by name.
pub(crate) type Image = BTreeMap<LogFileName, Vec<u8>>;

thread_local! {
    static MOUNTS: RefCell<BTreeMap<PathBuf, SimulatedDisk>> = RefCell::default();
}

/// Shared handle to a simulated disk. It holds the log's real files, and the latest snapshot as one
/// value that is replaced atomically.
#[derive(Clone, Debug, Default)]
pub struct SimulatedDisk {
    state: Arc<Mutex<State>>,
    changed: Arc<Condvar>,
    /// Value of [`State::crashes`] when a server opened this handle.
    boot: u64,
}

#[derive(Debug, Default)]
struct State {
    /// Contents visible to readers.
    visible: Files,
    /// Contents guaranteed to survive a crash.
    synced: Files,
    /// Operations that have not been synced yet.
    unsynced: Vec<FileOp>,
    snapshot: Option<Vec<u8>>,
    crashes: u64,
    /// Maximum total size of the files and the snapshot, in bytes.
    capacity: Option<usize>,
    is_full: bool,
    crashes_at_sync: bool,
    commit_delay: Duration,
    fails_syncs: bool,
    holds_syncs: bool,
    is_syncing: bool,
    #[cfg(test)]
    recorder: Option<tests::CrashRecorder>,
}

/// Simulated files, addressed by number like inodes, so that they can be renamed and remain
/// readable after removal.
#[derive(Clone, Debug, Default)]
struct Files {
    names: BTreeMap<LogFileName, usize>,
    bytes: Vec<Vec<u8>>,
}

#[derive(Clone, Debug)]
enum FileOp {
    Write(usize, usize, Vec<u8>),
    SetLen(usize, usize),
}

impl FileOp {
    const fn file(&self) -> usize {
        match self {
            Self::Write(file, ..) | Self::SetLen(file, _) => *file,
        }
    }
}

impl Files {
    fn from_image(image: Image) -> Self {
        let names = image.keys().copied().zip(0..).collect();
        Self { names, bytes: image.into_values().collect() }
    }

    fn image(&self) -> Image {
        self.names.iter().map(|(name, file)| (*name, self.bytes[*file].clone())).collect()
    }

    fn apply(&mut self, op: &FileOp) {
        match op {
            FileOp::Write(file, offset, data) => {
                let bytes = &mut self.bytes[*file];
                let end = offset + data.len();
                if end > bytes.len() {
                    bytes.resize(end, 0);
                }
                bytes[*offset..end].copy_from_slice(data);
            }
            FileOp::SetLen(file, length) => self.bytes[*file].resize(*length, 0),
        }
    }
}

impl SimulatedDisk {
    /// Makes servers that are opened on this thread with `data_dir` keep their log and snapshots on
    /// this disk, in place of any disk that was mounted there.
    pub fn mount(&self, data_dir: impl Into<PathBuf>) {
        MOUNTS.with_borrow_mut(|mounts| mounts.insert(data_dir.into(), self.clone()));
    }

    pub(crate) fn mounted_at(data_dir: &Path) -> Option<Self> {
        let disk = MOUNTS.with_borrow(|mounts| mounts.get(data_dir).cloned())?;
        let boot = disk.state().crashes;
        Some(Self { boot, ..disk })
    }

    /// Simulates a power failure: each unsynced write is kept, lost or torn, as [`rt::random`]
    /// decides. A server that has the disk open can no longer use it.
    pub fn crash(&self) {
        self.state().crash();
    }

    /// Schedules [`Self::crash`] for the moment between the next write and its sync.
    pub fn crash_at_next_sync(&self) {
        self.state().crashes_at_sync = true;
    }

    /// Returns an independent disk with the durable contents of this one, like a disk image.
    #[must_use]
    pub fn duplicate(&self) -> Self {
        let source = self.state();
        let copy = Self::default();
        copy.state().replace(source.synced.image());
        copy.state().snapshot.clone_from(&source.snapshot);
        copy
    }

    pub fn crash_count(&self) -> u64 {
        self.state().crashes
    }

    /// Limits the total size in bytes. A write that would exceed the limit fails.
    pub fn set_capacity(&self, bytes: Option<usize>) {
        self.state().capacity = bytes;
    }

    /// Delays each log commit by `delay` of virtual time, in a simulation.
    pub fn set_commit_delay(&self, delay: Duration) {
        self.state().commit_delay = delay;
    }

    pub fn used_bytes(&self) -> usize {
        self.state().used_bytes()
    }

    /// Makes every write fail, even one into preallocated space.
    pub fn set_full(&self) {
        self.state().is_full = true;
    }

    pub fn free_space(&self) {
        self.state().is_full = false;
    }

    /// Makes all later syncs fail, simulating bad sectors.
    pub fn fail_syncs(&self) {
        self.state().fails_syncs = true;
    }

    pub fn restore_syncs(&self) {
        self.state().fails_syncs = false;
    }

    pub(crate) fn snapshot(&self) -> Option<Vec<u8>> {
        self.state().snapshot.clone()
    }

    pub(crate) fn write_snapshot(&self, bytes: Vec<u8>) -> io::Result<()> {
        let mut state = self.attached()?;
        state.check_space(bytes.len())?;
        state.snapshot = Some(bytes);
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Like [`Self::state`], but fails for a handle from before a crash.
    fn attached(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.state();
        if state.crashes == self.boot {
            Ok(state)
        } else {
            Err(io::Error::other("the host has crashed"))
        }
    }
}

impl State {
    fn crash(&mut self) {
        let image = self.torn_image(&mut rt::random());
        self.crashes += 1;
        self.crashes_at_sync = false;
        self.replace(image);
    }

    fn replace(&mut self, image: Image) {
        self.unsynced.clear();
        self.synced = Files::from_image(image);
        self.visible = self.synced.clone();
    }

    fn used_bytes(&self) -> usize {
        let files = self.visible.names.values().map(|file| self.visible.bytes[*file].len());
        files.chain(self.snapshot.as_ref().map(Vec::len)).sum()
    }

    fn check_space(&self, growth: usize) -> io::Result<()> {
        let exceeds = |capacity| growth > 0 && self.used_bytes() + growth > capacity;
        if self.is_full || self.capacity.is_some_and(exceeds) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    fn apply_op(&mut self, op: FileOp) {
        self.visible.apply(&op);
        self.unsynced.push(op);
        self.maybe_crash();
    }

    /// With 50% probability, records the image that a crash at this point could leave.
    fn maybe_crash(&mut self) {
        #[cfg(test)]
        if let Some(mut recorder) = self.recorder.take() {
            recorder.maybe_record(self);
            self.recorder = Some(recorder);
        }
    }

    /// Returns an image with a random subset of the unsynced writes, some of them torn at sector
    /// boundaries.
    fn torn_image(&self, rng_state: &mut u64) -> Image {
        const SECTOR: usize = 512;
        let mut image = self.synced.clone();
        let keeps_all = random(rng_state).is_multiple_of(3);
        for op in &self.unsynced {
            match (random(rng_state) % 4, op) {
                // File length changes always reach the disk in order.
                (_, FileOp::SetLen(..)) => image.apply(op),
                _ if keeps_all => image.apply(op),
                (0, _) => {}
                (1, FileOp::Write(file, offset, bytes)) => {
                    for (sector, part) in bytes.chunks(SECTOR).enumerate() {
                        if random(rng_state).is_multiple_of(2) {
                            image.apply(&FileOp::Write(
                                *file,
                                offset + sector * SECTOR,
                                part.into(),
                            ));
                        }
                    }
                }
                _ => image.apply(op),
            }
        }
        image.image()
    }

    /// Applies a directory change, which is durable immediately. A crash may occur before or after
    /// it.
    fn update_directory(&mut self, change: impl Fn(&mut BTreeMap<LogFileName, usize>)) {
        self.maybe_crash();
        change(&mut self.visible.names);
        change(&mut self.synced.names);
        self.maybe_crash();
    }
}

/// Returns the next SplitMix64 value.
fn random(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut z = *state;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

impl LogDirectory for SimulatedDisk {
    fn commit_delay(&self) -> Duration {
        self.state().commit_delay
    }

    fn open(&self, name: LogFileName) -> io::Result<Option<Arc<dyn RandomAccessFile>>> {
        let file = self.attached()?.visible.names.get(&name).copied();
        Ok(file.map(|file| {
            Arc::new(SimulatedFile { disk: self.clone(), file }) as Arc<dyn RandomAccessFile>
        }))
    }

    fn create(&self, name: LogFileName) -> io::Result<Arc<dyn RandomAccessFile>> {
        let mut state = self.attached()?;
        let file = state.visible.bytes.len();
        state.visible.bytes.push(Vec::new());
        state.synced.bytes.push(Vec::new());
        state.update_directory(|names| {
            names.insert(name, file);
        });
        Ok(Arc::new(SimulatedFile { disk: self.clone(), file }))
    }

    fn rename(&self, from: LogFileName, to: LogFileName) -> io::Result<()> {
        let mut state = self.attached()?;
        let file = *state.visible.names.get(&from).ok_or(io::ErrorKind::NotFound)?;
        state.update_directory(|names| {
            names.remove(&from);
            names.insert(to, file);
        });
        Ok(())
    }

    fn remove(&self, name: LogFileName) -> io::Result<()> {
        self.attached()?.update_directory(|names| {
            names.remove(&name);
        });
        Ok(())
    }

    fn older_segments(&self) -> io::Result<Vec<u64>> {
        let names = self.attached()?.visible.names.clone();
        Ok(names
            .into_keys()
            .filter_map(
                |name| if let LogFileName::Older(number) = name { Some(number) } else { None },
            )
            .collect())
    }
}

#[derive(Debug)]
struct SimulatedFile {
    disk: SimulatedDisk,
    file: usize,
}

impl RandomAccessFile for SimulatedFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.disk.attached()?.visible.bytes[self.file].len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let state = self.disk.attached()?;
        let start = offset as usize;
        let end = start.checked_add(out.len()).ok_or(io::ErrorKind::UnexpectedEof)?;
        let slice = state.visible.bytes[self.file].get(start..end);
        out.copy_from_slice(slice.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.disk.attached()?.apply_op(FileOp::SetLen(self.file, length as usize));
        Ok(())
    }

    fn preallocate(&self, range: std::ops::Range<u64>) {
        let Ok(mut state) = self.disk.attached() else { return };
        let growth = (range.end as usize).saturating_sub(state.visible.bytes[self.file].len());
        if growth > 0 && state.check_space(growth).is_ok() {
            state.apply_op(FileOp::SetLen(self.file, range.end as usize));
        }
    }

    fn sync(&self) -> io::Result<()> {
        let disk = &self.disk;
        let mut state = disk.attached()?;
        state.is_syncing = true;
        disk.changed.notify_all();
        disk.changed.wait_while(&mut state, |state| state.holds_syncs);
        state.is_syncing = false;
        if state.crashes_at_sync {
            state.crash();
            return Err(io::Error::other("the host has crashed"));
        }
        if state.fails_syncs {
            return Err(io::Error::other("Input/output error"));
        }
        // A file without its header would be reported as corrupt, and hide the loss of entries.
        let has_header = !state.synced.bytes[self.file].is_empty();
        if has_header && rt::PlantedBug::MissingFsync.is_planted() {
            return Ok(());
        }
        let (synced, unsynced) = std::mem::take(&mut state.unsynced)
            .into_iter()
            .partition::<Vec<FileOp>, _>(|op| op.file() == self.file);
        state.unsynced = unsynced;
        for op in synced {
            state.synced.apply(&op);
        }
        state.maybe_crash();
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut state = self.disk.attached()?;
        let end = offset as usize + data.len();
        state.check_space(end.saturating_sub(state.visible.bytes[self.file].len()))?;
        state.apply_op(FileOp::Write(self.file, offset as usize, data.into()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    #[derive(Debug)]
    pub(super) struct CrashRecorder {
        rng_state: u64,
        acknowledged: Arc<AtomicU64>,
        recorded: Vec<Crash>,
    }

    /// The state of the disk after a simulated crash.
    #[derive(Debug)]
    pub(crate) struct Crash {
        pub(crate) image: Image,
        /// Value of the acknowledgement counter at the crash.
        pub(crate) acknowledged_count: u64,
    }

    impl CrashRecorder {
        pub(super) fn maybe_record(&mut self, state: &State) {
            if random(&mut self.rng_state).is_multiple_of(2) {
                let image = state.torn_image(&mut self.rng_state);
                let acknowledged_count = self.acknowledged.load(Ordering::SeqCst);
                self.recorded.push(Crash { image, acknowledged_count });
            }
        }
    }

    impl SimulatedDisk {
        pub(crate) fn from_image(image: Image) -> Self {
            let disk = Self::default();
            disk.replace(image);
            disk
        }

        /// Starts recording the images that crashes at random points would leave.
        pub(crate) fn record_crashes(&self, seed: u64, acknowledged: Arc<AtomicU64>) {
            self.state().recorder =
                Some(CrashRecorder { rng_state: seed, acknowledged, recorded: Vec::new() });
        }

        pub(crate) fn take_crashes(&self) -> Vec<Crash> {
            self.state().recorder.take().unwrap().recorded
        }

        pub(crate) fn image(&self) -> Image {
            self.state().visible.image()
        }

        pub(crate) fn replace(&self, image: Image) {
            self.state().replace(image);
        }

        pub(crate) fn hold_syncs(&self) {
            self.state().holds_syncs = true;
        }

        pub(crate) fn release_syncs(&self) {
            self.state().holds_syncs = false;
            self.changed.notify_all();
        }

        /// Waits until a sync has started and is blocked by [`Self::hold_syncs`].
        pub(crate) fn wait_for_sync(&self) {
            self.changed.wait_while(&mut self.state(), |state| !state.is_syncing);
        }
    }
}
