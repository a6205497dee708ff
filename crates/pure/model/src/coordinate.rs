//! Vivaldi network coordinates, used to estimate the round-trip time between nodes. All components
//! except the error are in seconds.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize, Serializer};

use crate::{NodeName, Str, shape, tenancy::default_name};

/// Number of dimensions of every coordinate.
pub const DIMENSIONS: usize = 8;

/// A network coordinate. The distance between two coordinates estimates the round-trip time between
/// their nodes.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Coordinate {
    /// Euclidean component.
    #[serde(serialize_with = "numbers")]
    pub vec: Vec<f64>,
    /// Error estimate. Lower values mean higher confidence.
    #[serde(serialize_with = "number")]
    pub error: f64,
    /// Distance offset derived from recent measurements.
    #[serde(serialize_with = "number")]
    pub adjustment: f64,
    /// Latency of the node's access link, added to every distance.
    #[serde(serialize_with = "number")]
    pub height: f64,
}

/// A float that is serialized to JSON in Go's format: `0` rather than `0.0` for whole numbers.
struct GoFloat(f64);

impl Serialize for GoFloat {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let is_whole = self.0.fract() == 0.0 && self.0.abs() < 1e15;
        if serializer.is_human_readable() && is_whole {
            serializer.serialize_i64(self.0 as i64)
        } else {
            serializer.serialize_f64(self.0)
        }
    }
}

fn number<S: Serializer>(number: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    GoFloat(*number).serialize(serializer)
}

fn numbers<S: Serializer>(numbers: &[f64], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(numbers.iter().copied().map(GoFloat))
}

impl Default for Coordinate {
    /// Returns the initial coordinate of a node, before any round-trip measurements.
    fn default() -> Self {
        Self { vec: vec![0.0; DIMENSIONS], error: 1.5, adjustment: 0.0, height: 1e-5 }
    }
}

/// Compares bitwise, so that NaN equals itself.
impl PartialEq for Coordinate {
    fn eq(&self, other: &Self) -> bool {
        self.components().map(f64::to_bits).eq(other.components().map(f64::to_bits))
    }
}

impl Eq for Coordinate {}

/// A coordinate validation error. The messages match Consul's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidCoordinate {
    /// A component is infinite or NaN.
    #[error("invalid coordinate")]
    NotFinite,
    /// The vector's length is not [`DIMENSIONS`].
    #[error("incompatible coordinate")]
    WrongDimensions,
}

impl Coordinate {
    fn components(&self) -> impl Iterator<Item = f64> + '_ {
        self.vec.iter().copied().chain([self.error, self.adjustment, self.height])
    }

    /// Validates a coordinate from untrusted input.
    pub fn validate(&self) -> Result<(), InvalidCoordinate> {
        if !self.components().all(f64::is_finite) {
            return Err(InvalidCoordinate::NotFinite);
        }
        if self.vec.len() != DIMENSIONS {
            return Err(InvalidCoordinate::WrongDimensions);
        }
        Ok(())
    }

    /// Returns the estimated round-trip time, in seconds.
    pub fn distance_to(&self, other: &Self) -> f64 {
        let square = |(a, b): (&f64, &f64)| (a - b) * (a - b);
        let euclidean = self.vec.iter().zip(&other.vec).map(square).sum::<f64>().sqrt();
        let raw = euclidean + self.height + other.height;
        let adjusted = raw + self.adjustment + other.adjustment;
        if adjusted > 0.0 { adjusted } else { raw }
    }
}

/// The coordinate of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeCoordinate {
    pub node: NodeName,
    /// Network segment in which the coordinate was measured. Empty for the default segment.
    #[serde(default)]
    pub segment: Str,
    /// Partition of the node. Omitted from JSON if it is `default`.
    #[serde(default = "default_name", skip_serializing_if = "shape::is_default_name")]
    pub partition: Str,
    pub coord: Coordinate,
}

/// Estimated round-trip times from one node to all other nodes, in seconds, keyed by lowercased
/// node name.
#[derive(Clone, Debug, Default)]
pub struct Distances(BTreeMap<NodeName, f64>);

impl Distances {
    /// Computes the distances from the node named `from` to all nodes. Returns `None` if `from` has
    /// no coordinate.
    pub fn new(from: &str, all: &[Arc<NodeCoordinate>]) -> Option<Self> {
        let mut nodes: BTreeMap<NodeName, BTreeMap<&str, &Coordinate>> = BTreeMap::new();
        for row in all {
            nodes.entry(row.node.folded()).or_default().insert(&row.segment, &row.coord);
        }
        let origin = nodes.get(&*NodeName::of(from).key())?;
        let distance = |(name, other): (&NodeName, &BTreeMap<&str, &Coordinate>)| {
            let (first, other) = coordinates_in_common_segment(origin, other)?;
            Some((name.clone(), first.distance_to(other)))
        };
        Some(Self(nodes.iter().filter_map(distance).collect()))
    }

    /// Sorts `rows` by distance with a stable sort. Rows whose node has no known distance come
    /// last. The closure `node` returns a row's node name.
    pub fn sort<T>(&self, rows: &mut [T], node: impl Fn(&T) -> &str) {
        // Differences below one nanosecond are ignored.
        let nanos = |row: &T| {
            self.distance_to(node(row)).map_or(u64::MAX, |seconds| (seconds * 1e9) as u64)
        };
        rows.sort_by_cached_key(nanos);
    }

    /// Returns the distance to `node` in seconds, if known.
    pub fn distance_to(&self, node: &str) -> Option<f64> {
        self.0.get(&*NodeName::of(node).key()).copied()
    }
}

/// Returns the coordinates of two nodes in a network segment that both belong to. A client agent is
/// in exactly one segment, while a server is in all segments.
fn coordinates_in_common_segment<'c>(
    first: &BTreeMap<&str, &'c Coordinate>,
    other: &BTreeMap<&str, &'c Coordinate>,
) -> Option<(&'c Coordinate, &'c Coordinate)> {
    let sole_segment = |by_segment: &BTreeMap<&'_ str, &'c Coordinate>| match by_segment.len() {
        1 => by_segment.keys().next().map(|segment| (*segment).to_owned()),
        _ => None,
    };
    let segment = sole_segment(other).or_else(|| sole_segment(first)).unwrap_or_default();
    Some((*first.get(&*segment)?, *other.get(&*segment)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn coordinate_at(position: f64) -> Coordinate {
        let mut coordinate = Coordinate { height: 0.0, ..Coordinate::default() };
        coordinate.vec[0] = position;
        coordinate
    }

    fn node(name: &str, segment: &str, position: f64) -> Arc<NodeCoordinate> {
        Arc::new(NodeCoordinate {
            node: name.into(),
            segment: segment.into(),
            partition: default_name(),
            coord: coordinate_at(position),
        })
    }

    #[test]
    fn distance_adds_heights_and_adjustments_unless_negative() {
        let near = |distance: f64, expected: f64| assert!((distance - expected).abs() < 1e-9);
        let mut first = Coordinate { height: 0.25, ..coordinate_at(1.0) };
        let other = Coordinate { adjustment: 0.5, ..coordinate_at(4.0) };
        near(first.distance_to(&other), 3.75);
        first.adjustment = -9.0;
        near(first.distance_to(&other), 3.25);
    }

    #[test]
    fn json_matches_go() {
        let json = r#"{"Vec":[0.5,0,0,0,0,0,0,0],"Error":1.5,"Adjustment":0,"Height":0}"#;
        assert_eq!(serde_json::to_string(&coordinate_at(0.5)).unwrap(), json);
        assert_eq!(serde_json::from_str::<Coordinate>(json).unwrap(), coordinate_at(0.5));
        let bytes = rmp_serde::to_vec_named(&coordinate_at(0.0)).unwrap();
        assert_eq!(rmp_serde::from_slice::<Coordinate>(&bytes).unwrap(), coordinate_at(0.0));
    }

    #[test]
    fn rejects_non_finite_and_wrong_dimension_coordinates() {
        assert_eq!(coordinate_at(f64::NAN).validate(), Err(InvalidCoordinate::NotFinite));
        let flat = Coordinate { vec: vec![0.0], ..coordinate_at(0.0) };
        assert_eq!(flat.validate(), Err(InvalidCoordinate::WrongDimensions));
        assert_eq!(Coordinate::default().validate(), Ok(()));
        assert_eq!(coordinate_at(f64::NAN), coordinate_at(f64::NAN));
    }

    #[test]
    fn sort_is_stable_with_unknown_nodes_last() {
        let all = [node("a", "", 0.0), node("b", "", 2.0), node("C", "", -1.0), node("d", "", 2.0)];
        let mut rows = ["x", "d", "b", "y", "c", "A"];
        Distances::new("a", &all).unwrap().sort(&mut rows, |row| row);
        assert_eq!(rows, ["A", "c", "d", "b", "x", "y"]);
        assert!(Distances::new("x", &all).is_none());
    }

    #[test]
    fn nodes_of_different_segments_are_not_compared() {
        let all = [node("a", "red", 0.0), node("b", "", 1.0), node("b", "red", 2.0)];
        let apart = [node("a", "red", 0.0), node("b", "blue", 1.0)];
        assert!(Distances::new("a", &all).unwrap().0.contains_key("b"));
        assert!(!Distances::new("a", &apart).unwrap().0.contains_key("b"));
    }
}
