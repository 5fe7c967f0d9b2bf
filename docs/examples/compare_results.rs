//! Compares two stored results and lists the metrics that got worse.
//!
//! ```sh
//! cargo run --release --example compare_results -- BASE NEW
//! ```

use std::error::Error;
use std::io::Write;

use ackmark::compare::verdict::Verdict;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [base, new] = &arguments[..] else {
        return Err("usage: compare_results BASE NEW".into());
    };
    run(base, new, &mut std::io::stdout())
}

pub(crate) fn run(base: &str, new: &str, out: &mut impl Write) -> Result<(), Box<dyn Error>> {
    let (base, new) = (ackmark::load_result(base)?, ackmark::load_result(new)?);
    // The comparison fails if the results are from different machines or workloads. The last
    // argument lists the differences to accept.
    let comparison = ackmark::compare_results(&base, &new, &[])?;

    // Write the same table that `ackmark compare` prints.
    write!(out, "{}", ackmark::compare::text::report(&comparison))?;

    for cell in &comparison.cells {
        for row in &cell.rows {
            if let (Verdict::Worse, Some(ratio)) = (row.verdict, row.ratio) {
                writeln!(out, "regression: {}, {}: {ratio:.2}x", cell.name, row.name)?;
            }
        }
    }
    Ok(())
}
