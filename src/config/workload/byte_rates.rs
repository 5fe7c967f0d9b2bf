//! Converts the values of `matrix.rate` that are in bytes or bits, such as `10MB/s`, to records per
//! second. A result therefore has the same cells and series, whichever unit the workload used.

use super::Matrix;
use crate::config::keys::values::Values as _;
use crate::config::read::{ConfigError, Source};
use crate::config::typed::RawLists;
use crate::config::units::{self, RATE_MAX, Rate, Scalar};

/// The lowest rate, in records per second, that is rounded to a whole number. Rounding changes it by
/// at most 5 %.
const ROUNDED_PER_S_MIN: f64 = 10.0;

/// Returns the matrix's `lists` with each rate in bytes or bits replaced by the nearest whole number
/// of records per second.
pub(super) fn in_records(
    source: &Source<'_>,
    mut lists: RawLists<Matrix>,
) -> Result<RawLists<Matrix>, ConfigError> {
    let Some(mut rates) = lists.get("rate") else { return Ok(lists) };
    let key = Matrix::record_bytes();
    let read = |written: &Scalar| key.values.read(written);
    let listed = lists.get("record_bytes");
    let sizes = source.list_or("matrix.record_bytes", &listed, vec![key.default], read)?;
    for rate in rates.get_mut() {
        let Scalar::Text(text) = rate.get_ref() else { continue };
        let bytes_per_s = match units::rate_with_unit(text) {
            Ok(Rate::Bytes(bytes)) => bytes,
            Ok(Rate::Bits(bits)) => bits / 8,
            // The key's own parser reads any other value, or refuses it.
            Ok(Rate::Records(_) | Rate::Millions(_)) | Err(_) => continue,
        };
        let records = records_per_s(bytes_per_s, &sizes).map_err(|problem| {
            source.refused("matrix.rate", rate.span(), rate.get_ref(), problem)
        })?;
        *rate.get_mut() = Scalar::Text(format!("{records}/s"));
    }
    lists.set("rate", rates);
    Ok(lists)
}

fn records_per_s(bytes_per_s: u64, record_sizes: &[usize]) -> Result<u64, String> {
    let &[record_bytes] = record_sizes else {
        let problem = "must be in records per second if matrix.record_bytes lists several sizes";
        return Err(problem.to_owned());
    };
    let records = bytes_per_s as f64 / record_bytes as f64;
    if (ROUNDED_PER_S_MIN..=RATE_MAX as f64).contains(&records) {
        return Ok(records.round() as u64);
    }
    let shown = (10.0 * records).floor() / 10.0;
    Err(format!(
        "that is {shown} records/s of {record_bytes} B; must be {ROUNDED_PER_S_MIN}/s to 1G/s, \
         unless it is given in records per second"
    ))
}
