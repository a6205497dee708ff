//! Tests that a log that lost acknowledged entries is rejected, while a log with a torn tail can be
//! opened.

use super::*;

/// Returns the disk image left by killing the process after `count` commits, along with the start
/// and end offsets of the last frame.
fn image_after_kill(count: u64) -> (Image, usize, usize) {
    let simulated = SimulatedDisk::default();
    let disk = DiskLog::open_in("raft.db".into(), Arc::new(simulated.clone())).unwrap();
    let end = || disk.log().unwrap().current.end as usize;
    let mut last = 0;
    for index in 0..count {
        last = end();
        disk.commit(&[append(index, 1)]).unwrap();
    }
    (simulated.image(), last, end())
}

fn open_error(image: Image) -> String {
    let simulated = SimulatedDisk::from_image(image.clone());
    let error = DiskLog::open_in("raft.db".into(), Arc::new(simulated.clone())).unwrap_err();
    assert!(simulated.image() == image, "the files were changed");
    error.to_string()
}

fn active_segment(image: &mut Image) -> &mut Vec<u8> {
    image.get_mut(&LogFileName::Current).unwrap()
}

#[test]
fn rejects_log_missing_acknowledged_entries() {
    let (intact, last, end) = image_after_kill(40);
    let mut truncated = intact.clone();
    let mut zeroed = intact.clone();
    let mut flipped = intact;
    active_segment(&mut truncated).truncate(last);
    active_segment(&mut zeroed)[last..].fill(0);
    active_segment(&mut flipped)[end - 1] ^= 1;
    for image in [truncated, zeroed, flipped] {
        assert_eq!(
            open_error(image),
            "\"raft.db\" cannot be used: it ends before entry 39, but entries before 40 were acknowledged; \
             remove raft.db.watermark to accept the loss, or restore the data directory from a backup"
        );
    }
}

#[test]
fn deleted_log_is_not_recreated() {
    let (mut image, ..) = image_after_kill(1);
    image.remove(&LogFileName::Current);
    let error = open_error(image);
    assert!(error.starts_with("\"raft.db\" cannot be used: it is missing, but this"), "{error}");
}

#[test]
fn dropped_bytes_are_copied_and_preallocated_zeros_are_not() {
    let (mut image, last, end) = image_after_kill(40);
    let simulated = SimulatedDisk::from_image(image.clone());
    assert!(!open(&simulated).is_new());
    assert!(!simulated.image().contains_key(&LogFileName::Dropped));

    image.remove(&LogFileName::Watermark);
    active_segment(&mut image)[last..end].fill(0x55);
    let simulated = SimulatedDisk::from_image(image.clone());
    assert_eq!(open(&simulated).next_index().unwrap(), 39);
    assert_eq!(simulated.image()[&LogFileName::Dropped], vec![0x55; end - last]);

    let full = SimulatedDisk::from_image(image);
    full.set_full();
    assert_eq!(open(&full).next_index().unwrap(), 39);
}

#[test]
fn log_opens_after_crash_during_first_start() {
    for seed in 0..50 {
        let simulated = SimulatedDisk::default();
        simulated.record_crashes(seed, Arc::new(AtomicU64::new(0)));
        let disk = open(&simulated);
        assert!(disk.is_new());
        for index in 0..3 {
            disk.commit(&[append(index, 1)]).unwrap();
        }
        for crash in simulated.take_crashes() {
            let disk = open(&SimulatedDisk::from_image(crash.image));
            disk.recover(None).unwrap();
            disk.commit(&[append(disk.next_index().unwrap(), 1)]).unwrap();
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_damaged_watermark_loses_nothing(bytes in prop::collection::vec(any::<u8>(), 0..40)) {
        let (mut image, ..) = image_after_kill(3);
        image.insert(LogFileName::Watermark, bytes);
        prop_assert_eq!(open(&SimulatedDisk::from_image(image)).next_index().unwrap(), 3);
    }

    #[test]
    fn corruption_at_any_offset_is_rejected_or_lossless(
        at in any::<prop::sample::Index>(),
        truncated in any::<bool>(),
    ) {
        let (mut image, _, end) = image_after_kill(10);
        let at = at.index(end + 100);
        if truncated {
            active_segment(&mut image).truncate(at);
        } else {
            active_segment(&mut image)[at..].fill(0);
        }
        if let Ok(disk) = DiskLog::open_in("raft.db".into(), Arc::new(SimulatedDisk::from_image(image))) {
            prop_assert_eq!(content(&disk).0.len(), 10);
        }
    }
}
