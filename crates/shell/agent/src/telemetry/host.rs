//! The gauges of `telemetry.enable_host_metrics`. Values that the OS does not report are omitted.

use std::{collections::BTreeMap, fs, path::Path};

use parking_lot::Mutex;

use super::{gauges::Gauge, process::read_numeric_field};

/// The counters of one CPU: user, nice, system, idle, iowait, irq, softirq and steal.
type Ticks = [u64; 8];

/// Minimum length of a CPU sample, in clock ticks. Without it, frequent or concurrent readers of
/// the metrics would each measure only a very short period.
const MIN_SAMPLE_TICKS: u64 = 500;

/// For each CPU, its counters at the end of the last sample and their growth during it.
static SAMPLES: Mutex<BTreeMap<String, (Ticks, Ticks)>> = Mutex::new(BTreeMap::new());

pub(super) fn host_gauges(data_dir: Option<&Path>) -> Vec<Gauge> {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let mut gauges = cpu_gauges(&read("/proc/stat"), &mut SAMPLES.lock());
    gauges.extend(memory_gauges().into_iter().flatten());
    gauges.extend(data_dir.and_then(disk_gauges).into_iter().flatten());
    let uptime = read("/proc/uptime").split('.').next().and_then(|it| it.parse::<u64>().ok());
    gauges.extend(uptime.map(|seconds| Gauge::new("host.uptime", seconds)));
    gauges
}

fn percent(part: u64, whole: u64) -> u64 {
    part.saturating_mul(100).saturating_add(whole / 2).checked_div(whole).unwrap_or(0)
}

fn cpu_gauges(stat: &str, samples: &mut BTreeMap<String, (Ticks, Ticks)>) -> Vec<Gauge> {
    let mut gauges = Vec::new();
    for line in stat.lines().filter(|it| it.starts_with("cpu") && !it.starts_with("cpu ")) {
        let mut words = line.split_whitespace();
        let cpu = words.next().unwrap_or_default();
        let now: Ticks = [(); 8].map(|()| words.next().and_then(|it| it.parse().ok()).unwrap_or(0));
        let (end, sample) = samples.entry(cpu.to_owned()).or_default();
        let growth: Ticks = std::array::from_fn(|index| now[index].saturating_sub(end[index]));
        if growth.iter().sum::<u64>() >= MIN_SAMPLE_TICKS {
            *end = now;
            *sample = growth;
        }
        let all: u64 = sample.iter().sum();
        let [user, _, system, idle, iowait, ..] = *sample;
        let shares = [
            ("host.cpu.total", all - idle),
            ("host.cpu.user", user),
            ("host.cpu.system", system),
            ("host.cpu.idle", idle),
            ("host.cpu.iowait", iowait),
        ];
        gauges.extend(
            shares
                .map(|(name, ticks)| Gauge::new(name, percent(ticks, all)).with_label("cpu", cpu)),
        );
    }
    gauges
}

fn memory_gauges() -> Option<[Gauge; 5]> {
    let bytes = |field| read_numeric_field("/proc/meminfo", field)?.checked_mul(1024);
    let total = bytes("MemTotal:")?;
    let free = bytes("MemFree:")?;
    let cached: u64 = ["Buffers:", "Cached:", "SReclaimable:"].into_iter().filter_map(bytes).sum();
    let used = total.saturating_sub(free + cached);
    Some([
        Gauge::new("host.memory.total", total),
        Gauge::new("host.memory.available", bytes("MemAvailable:")?),
        Gauge::new("host.memory.free", free),
        Gauge::new("host.memory.used", used),
        Gauge::new("host.memory.used_percent", percent(used, total)),
    ])
}

fn disk_gauges(path: &Path) -> Option<[Gauge; 5]> {
    let disk = rustix::fs::statvfs(path).ok()?;
    let [size, free, available] =
        [disk.f_blocks, disk.f_bfree, disk.f_bavail].map(|it| it.saturating_mul(disk.f_frsize));
    let used = size.saturating_sub(free);
    let inodes = disk.f_files.saturating_sub(disk.f_ffree);
    let gauges = [
        Gauge::new("host.disk.size", size),
        Gauge::new("host.disk.used", used),
        Gauge::new("host.disk.available", available),
        Gauge::new("host.disk.used_percent", percent(used, used.saturating_add(available))),
        Gauge::new("host.disk.inodes_percent", percent(inodes, disk.f_files)),
    ];
    Some(gauges.map(|gauge| gauge.with_label("path", &path.to_string_lossy())))
}

#[test]
fn cpu_shares_cover_the_last_complete_sample() {
    let mut samples = BTreeMap::new();
    let mut shares =
        |stat| Vec::from_iter(cpu_gauges(stat, &mut samples).iter().map(|it| it.value));
    assert_eq!(shares("cpu  1 1 1 1\ncpu0 100 0 200 600 100\nintr 5"), [40, 10, 20, 60, 10]);
    assert_eq!(shares("cpu0 101 0 200 600 100"), [40, 10, 20, 60, 10]);
    assert_eq!(shares("cpu0 850 0 200 850 100"), [75, 75, 0, 25, 0]);
}
