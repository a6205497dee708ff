//! A simulated in-memory disk that can fill up, stall syncs and lose unsynced data.

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc, Condvar, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering},
    },
};

use super::super::disk::folder::{LogDirectory, LogFileName, RandomAccessFile};

/// The contents of all files on a simulated disk, by name.
pub(crate) type Image = BTreeMap<LogFileName, Vec<u8>>;

/// Shared handle to the simulated disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct SimulatedDisk {
    state: Arc<Mutex<State>>,
    changed: Arc<Condvar>,
}

#[derive(Debug, Default)]
struct State {
    /// Contents visible to readers.
    visible: Files,
    /// Contents guaranteed to survive a crash.
    synced: Files,
    /// Operations that have not been synced yet.
    unsynced: Vec<FileOp>,
    is_full: bool,
    fails_syncs: bool,
    holds_syncs: bool,
    is_syncing: bool,
    recorder: Option<CrashRecorder>,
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

#[derive(Debug)]
struct CrashRecorder {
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

    pub(crate) fn set_full(&self) {
        self.state().is_full = true;
    }

    pub(crate) fn free_space(&self) {
        self.state().is_full = false;
    }

    /// Replaces the disk's content.
    pub(crate) fn replace(&self, image: Image) {
        let mut state = self.state();
        state.unsynced.clear();
        state.synced = Files::from_image(image);
        state.visible = state.synced.clone();
    }

    /// Makes all later syncs fail, simulating bad sectors.
    pub(crate) fn fail_syncs(&self) {
        self.state().fails_syncs = true;
    }

    pub(crate) fn restore_syncs(&self) {
        self.state().fails_syncs = false;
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
        let waited = self.changed.wait_while(self.state(), |state| !state.is_syncing);
        drop(waited.unwrap());
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }
}

impl State {
    fn apply_op(&mut self, op: FileOp) {
        self.visible.apply(&op);
        self.unsynced.push(op);
        self.maybe_crash();
    }

    /// With 50% probability, records the disk image that a crash at this point could leave. The
    /// image contains a random subset of the unsynced writes, some of them torn at sector
    /// boundaries.
    fn maybe_crash(&mut self) {
        const SECTOR: usize = 512;
        let Some(recorder) = &mut self.recorder else { return };
        if !random(&mut recorder.rng_state).is_multiple_of(2) {
            return;
        }
        let mut image = self.synced.clone();
        let keeps_all = random(&mut recorder.rng_state).is_multiple_of(3);
        for op in &self.unsynced {
            match (random(&mut recorder.rng_state) % 4, op) {
                // File length changes always reach the disk in order.
                (_, FileOp::SetLen(..)) => image.apply(op),
                _ if keeps_all => image.apply(op),
                (0, _) => {}
                (1, FileOp::Write(file, offset, bytes)) => {
                    for (sector, part) in bytes.chunks(SECTOR).enumerate() {
                        if random(&mut recorder.rng_state).is_multiple_of(2) {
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
        let acknowledged_count = recorder.acknowledged.load(Ordering::SeqCst);
        recorder.recorded.push(Crash { image: image.image(), acknowledged_count });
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
    fn open(&self, name: LogFileName) -> io::Result<Option<Arc<dyn RandomAccessFile>>> {
        let file = self.state().visible.names.get(&name).copied();
        Ok(file.map(|file| {
            Arc::new(SimulatedFile { disk: self.clone(), file }) as Arc<dyn RandomAccessFile>
        }))
    }

    fn create(&self, name: LogFileName) -> io::Result<Arc<dyn RandomAccessFile>> {
        let mut state = self.state();
        let file = state.visible.bytes.len();
        state.visible.bytes.push(Vec::new());
        state.synced.bytes.push(Vec::new());
        state.update_directory(|names| {
            names.insert(name, file);
        });
        Ok(Arc::new(SimulatedFile { disk: self.clone(), file }))
    }

    fn rename(&self, from: LogFileName, to: LogFileName) -> io::Result<()> {
        let mut state = self.state();
        let file = *state.visible.names.get(&from).ok_or(io::ErrorKind::NotFound)?;
        state.update_directory(|names| {
            names.remove(&from);
            names.insert(to, file);
        });
        Ok(())
    }

    fn remove(&self, name: LogFileName) -> io::Result<()> {
        self.state().update_directory(|names| {
            names.remove(&name);
        });
        Ok(())
    }

    fn older_segments(&self) -> io::Result<Vec<u64>> {
        let names = self.state().visible.names.clone();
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
        Ok(self.disk.state().visible.bytes[self.file].len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let state = self.disk.state();
        let start = offset as usize;
        let end = start.checked_add(out.len()).ok_or(io::ErrorKind::UnexpectedEof)?;
        let slice = state.visible.bytes[self.file].get(start..end);
        out.copy_from_slice(slice.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.disk.state().apply_op(FileOp::SetLen(self.file, length as usize));
        Ok(())
    }

    fn preallocate(&self, range: std::ops::Range<u64>) {
        let mut state = self.disk.state();
        if !state.is_full && state.visible.bytes[self.file].len() < range.end as usize {
            state.apply_op(FileOp::SetLen(self.file, range.end as usize));
        }
    }

    fn sync(&self) -> io::Result<()> {
        let disk = &self.disk;
        let mut state = disk.state();
        state.is_syncing = true;
        disk.changed.notify_all();
        state = disk.changed.wait_while(state, |state| state.holds_syncs).unwrap();
        state.is_syncing = false;
        if state.fails_syncs {
            return Err(io::Error::other("Input/output error"));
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
        let mut state = self.disk.state();
        if state.is_full {
            return Err(io::ErrorKind::StorageFull.into());
        }
        state.apply_op(FileOp::Write(self.file, offset as usize, data.into()));
        Ok(())
    }
}
