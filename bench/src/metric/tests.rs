//! Tests of the goals and of the table of metrics.

use super::*;

#[test]
fn goal_bounds_are_inclusive() {
    assert_eq!(Goal::AtLeast(2.0).is_met(20.0, Some(10.0), None), Some(true));
    assert_eq!(Goal::AtLeast(2.0).is_met(19.0, Some(10.0), None), Some(false));
    assert_eq!(Goal::AtMost(0.5).is_met(5.0, Some(10.0), None), Some(true));
    assert_eq!(Goal::AtMost(0.5).is_met(6.0, Some(10.0), None), Some(false));
    assert_eq!(Goal::AtMost(0.5).is_met(6.0, None, Some(1.0)), None);
    assert_eq!(Goal::AtMostAbsolute(200.0).is_met(201.0, None, None), Some(false));
    assert_eq!(Goal::None.is_met(1.0, Some(1.0), Some(1.0)), None);
}

#[test]
fn goal_can_be_met_relative_to_baseline() {
    let goal = Goal::AtLeastOrNearBaseline(4.0, 0.85);
    assert_eq!(goal.is_met(90.0, Some(50.0), Some(100.0)), Some(true));
    assert_eq!(goal.is_met(80.0, Some(50.0), Some(100.0)), Some(false));
    assert_eq!(goal.is_met(80.0, Some(20.0), Some(100.0)), Some(true));
    let goal = Goal::AtMostOrNearBaseline(0.5, 1.3);
    assert_eq!(goal.is_met(13.0, Some(20.0), Some(10.0)), Some(true));
    assert_eq!(goal.is_met(14.0, Some(20.0), Some(10.0)), Some(false));
}

#[test]
fn formats_goals() {
    assert_eq!(Goal::AtMost(1.0 / 3.0).label(), "≤ 1/3");
    assert_eq!(Goal::AtMost(0.4).label(), "≤ 0.4");
    assert_eq!(Goal::AtMost(1.0).label(), "≤ 1");
    assert_eq!(Goal::AtLeast(1.7).label(), "≥ 1.7×");
    assert_eq!(Goal::AtLeast(3.0).label(), "≥ 3×");
    assert_eq!(Goal::AtMostOrNearBaseline(1.0 / 3.0, 1.3).label(), "≤ 1/3, or 1.3× the limit");
}

#[test]
fn metric_ids_are_unique_per_case() {
    for (index, metric) in METRICS.iter().enumerate() {
        let is_duplicate =
            METRICS[..index].iter().any(|m| (m.case, m.id) == (metric.case, metric.id));
        assert!(!is_duplicate, "{metric:?}");
    }
}
