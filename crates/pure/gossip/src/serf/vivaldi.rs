//! Network coordinates: Vivaldi with heights, a latency filter, an adjustment term and gravity.

use std::{collections::BTreeMap, time::Duration};

use model::{
    Str,
    coordinate::{Coordinate, DIMENSIONS},
    shuffle::SplitMix64,
};

use crate::codec::{
    DecodeError,
    msgpack::{Reader, Writer},
};

const PAYLOAD_VERSION: u8 = 1;
const MAX_ERROR: f64 = 1.5;
/// The paper's c_e and c_c: the weight of one sample for the error and for the position.
const ERROR_GAIN: f64 = 0.25;
const POSITION_GAIN: f64 = 0.25;
/// Minimum height of a coordinate, in seconds.
const MIN_HEIGHT: f64 = 10e-6;
/// Threshold below which a distance counts as zero, in seconds.
const EPSILON: f64 = 1e-6;
/// Distance from the origin at which gravity moves a coordinate by one second, in seconds.
const GRAVITY_RHO: f64 = 150.0;
const ADJUSTMENT_WINDOW: usize = 20;
const LATENCY_FILTER_LEN: usize = 3;
const MAX_ROUND_TRIP: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Vivaldi {
    pub(super) coordinate: Coordinate,
    pub(super) resets: u64,
    /// The latest round-trip times to each member, in seconds.
    latencies: BTreeMap<Str, Vec<f64>>,
    /// The latest differences between measured and estimated times, oldest first.
    residuals: [f64; ADJUSTMENT_WINDOW],
}

impl Vivaldi {
    /// Returns the payload for an ack.
    pub(super) fn payload(&self) -> Vec<u8> {
        let Coordinate { vec, error, adjustment, height } = &self.coordinate;
        let writer = Writer::message(PAYLOAD_VERSION).map(4).raw("Adjustment").float(*adjustment);
        let writer = writer.raw("Error").float(*error).raw("Height").float(*height);
        vec.iter().copied().fold(writer.raw("Vec").array(vec.len()), Writer::float).finish()
    }

    pub(super) fn forget(&mut self, name: &str) {
        self.latencies.remove(name);
    }

    /// Applies one measurement. Returns `false` if it is unusable.
    pub(super) fn observe(
        &mut self,
        name: Str,
        payload: &[u8],
        round_trip: Duration,
        random: &mut SplitMix64,
    ) -> bool {
        let other = decode(payload).ok().filter(|other| other.validate().is_ok());
        let Some(other) = other.filter(|_| round_trip <= MAX_ROUND_TRIP) else { return false };
        let measured = self.median_latency(name, round_trip.as_secs_f64()).max(EPSILON);
        let own = &mut self.coordinate;

        // Move towards the measured distance. The sample counts for more if this member's error is
        // large compared to the other's.
        let estimated = own.distance_to(&other);
        let weight = own.error / (own.error + other.error).max(EPSILON);
        let relative_error = (estimated - measured).abs() / measured;
        own.error = (own.error + ERROR_GAIN * weight * (relative_error - own.error)).min(MAX_ERROR);
        apply_force(own, &other, POSITION_GAIN * weight * (measured - estimated), random);

        // The adjustment absorbs the error that Euclidean distance cannot express. It is half the
        // mean residual, because an estimate adds the adjustments of both members.
        let unadjusted = norm(&difference(own, &other)) + own.height + other.height;
        self.residuals.rotate_left(1);
        self.residuals[ADJUSTMENT_WINDOW - 1] = measured - unadjusted;
        own.adjustment = self.residuals.iter().sum::<f64>() / (2 * ADJUSTMENT_WINDOW) as f64;

        // Gravity keeps the coordinates of the pool from drifting away from the origin together.
        let origin = Coordinate::default();
        let gravity = (origin.distance_to(own) / GRAVITY_RHO).powi(2);
        apply_force(own, &origin, -gravity, random);

        if own.validate().is_err() {
            *self = Self { resets: self.resets + 1, ..Self::default() };
        }
        true
    }

    fn median_latency(&mut self, name: Str, seconds: f64) -> f64 {
        let samples = self.latencies.entry(name).or_default();
        samples.insert(0, seconds);
        samples.truncate(LATENCY_FILTER_LEN);
        let mut sorted = samples.clone();
        sorted.sort_by(f64::total_cmp);
        sorted.get(sorted.len() / 2).copied().unwrap_or(seconds)
    }
}

/// Moves `own` away from `other` by `force` seconds, in a random direction if they coincide.
fn apply_force(own: &mut Coordinate, other: &Coordinate, force: f64, random: &mut SplitMix64) {
    let mut direction = difference(own, other);
    let distance = norm(&direction);
    if distance > EPSILON {
        own.height = (own.height + (own.height + other.height) * force / distance).max(MIN_HEIGHT);
    } else {
        // No component is zero, so the direction has a length.
        direction.fill_with(|| random.next_below(1_000) as f64 - 499.5);
    }
    let scale = force / norm(&direction);
    own.vec.iter_mut().zip(direction).for_each(|(component, step)| *component += step * scale);
}

fn difference(a: &Coordinate, b: &Coordinate) -> Vec<f64> {
    a.vec.iter().zip(&b.vec).map(|(a, b)| a - b).collect()
}

fn norm(vector: &[f64]) -> f64 {
    vector.iter().map(|component| component * component).sum::<f64>().sqrt()
}

fn decode(payload: &[u8]) -> Result<Coordinate, DecodeError> {
    let [PAYLOAD_VERSION, body @ ..] = payload else { return Err(DecodeError::Malformed) };
    let fields = Reader::new(body).fields()?;
    Ok(Coordinate {
        vec: fields.get("Vec").list(DIMENSIONS, Reader::float)?,
        error: fields.get("Error").float()?,
        adjustment: fields.get("Adjustment").float()?,
        height: fields.get("Height").float()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_invalid_coordinates_and_recovers_from_overflow() {
        let mut own = Vivaldi::default();
        let mut random = SplitMix64::new(1);
        let mut observe = |height| {
            let coordinate = Coordinate { height, ..Coordinate::default() };
            let payload = Vivaldi { coordinate, ..Vivaldi::default() }.payload();
            own.observe("a".into(), &payload, Duration::from_millis(1), &mut random)
        };
        assert!(!observe(f64::NAN));
        assert!(observe(f64::MAX));
        assert_eq!((own.resets, own.coordinate), (1, Coordinate::default()));
    }
}
