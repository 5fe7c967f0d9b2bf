//! Finds the knee of a latency-versus-load curve: the load beyond which latency grows faster than
//! throughput.
//!
//! The knee is the maximum of Kleinrock's power, which is throughput over mean latency. It has no
//! parameter to tune, and the mean needs no minimum sample size and reflects every slow record.

/// The minimum number of loads with samples in which a knee is searched for.
pub const POINTS_MIN: usize = 4;

/// One load of a sweep.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Point {
    /// The number of records acknowledged per second.
    pub achieved_per_s: f64,
    /// The mean acknowledgement latency in nanoseconds; `None` without samples.
    pub mean_ns: Option<f64>,
}

/// Returns the index of the knee in `points`, which are sorted by offered load.
///
/// # Errors
/// A message that explains why the curve has no knee.
pub fn knee(points: &[Point]) -> Result<usize, String> {
    let powers: Vec<(usize, f64)> = points
        .iter()
        .enumerate()
        .filter_map(|(index, point)| {
            let mean_ns = point.mean_ns.filter(|&mean_ns| mean_ns > 0.0)?;
            Some((index, point.achieved_per_s / mean_ns))
        })
        .collect();
    if powers.len() < POINTS_MIN {
        return Err(format!("needs {POINTS_MIN} rates with samples, but has {}", powers.len()));
    }
    let greatest = powers.iter().enumerate().max_by(|(_, (_, a)), (_, (_, b))| a.total_cmp(b));
    let Some((position, &(index, _))) = greatest else {
        return Err("there are no points".to_owned());
    };
    if position == 0 {
        return Err("latency grows faster than throughput from the lowest rate on".to_owned());
    }
    if position + 1 == powers.len() {
        return Err("throughput still grows faster than latency at the highest rate".to_owned());
    }
    Ok(index)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn curve(points: &[(f64, f64)]) -> Vec<Point> {
        let point = |&(achieved_per_s, mean_ns)| Point { achieved_per_s, mean_ns: Some(mean_ns) };
        points.iter().map(point).collect()
    }

    #[test]
    fn the_knee_is_where_power_is_greatest() {
        // One server, 1 ms of service: mean latency 1 / (1 - load) ms; power is greatest at 0.5.
        let loads = [0.1, 0.2, 0.3, 0.4, 0.5, 0.6, 0.7, 0.8, 0.9];
        let queue: Vec<(f64, f64)> =
            loads.iter().map(|&load| (1e3 * load, 1e6 / (1.0 - load))).collect();
        assert_eq!(knee(&curve(&queue)), Ok(4));
        // The latency is flat until overload, so the knee is the last rate before the overload.
        let flat = [(10.0, 5.0), (20.0, 5.0), (30.0, 6.0), (35.0, 500.0), (35.0, 900.0)];
        assert_eq!(knee(&curve(&flat)), Ok(2));
    }

    #[test]
    fn a_curve_without_a_knee_says_why() {
        let rising = [(10.0, 5.0), (20.0, 5.0), (30.0, 5.0), (40.0, 6.0)];
        let error = knee(&curve(&rising)).expect_err("it never bends");
        assert_eq!(error, "throughput still grows faster than latency at the highest rate");
        let falling = [(10.0, 5.0), (20.0, 50.0), (30.0, 500.0), (40.0, 5e3)];
        let error = knee(&curve(&falling)).expect_err("it is bent from the start");
        assert_eq!(error, "latency grows faster than throughput from the lowest rate on");
        assert_eq!(
            knee(&curve(&rising[..3])).expect_err("too few"),
            "needs 4 rates with samples, but has 3"
        );
    }

    #[test]
    fn a_rate_without_samples_is_passed_over() {
        let mut points = curve(&[(10.0, 5.0), (0.0, 1.0), (20.0, 5.0), (30.0, 9.0), (31.0, 90.0)]);
        points[1].mean_ns = None;
        assert_eq!(knee(&points), Ok(2));
    }
}
