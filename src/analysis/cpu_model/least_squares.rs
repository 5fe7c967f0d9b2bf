//! Fits non-negative coefficients (*prices*, the CPU seconds per unit of each term) by least
//! squares of relative errors.
//!
//! There are few terms, so every subset is tried. The best fit without a negative price wins, and
//! the remaining terms cost nothing.

/// A column counts as independent if the earlier columns leave more than this fraction of its norm
/// unexplained.
const UNEXPLAINED_FRACTION_MIN: f64 = 0.03;
/// The smallest pivot of the Cholesky decomposition. At or below it, the system of equations counts
/// as singular.
const PIVOT_MIN: f64 = 1e-9;

/// The sums for the normal equations of a least-squares fit. Each row is first divided by its
/// measured total, the value to be fitted, so that relative errors are minimised.
#[derive(Clone, Debug)]
pub struct Sums {
    /// The sums of products for each pair of columns.
    products: Vec<Vec<f64>>,
    /// The sum of each column.
    totals: Vec<f64>,
    rows: f64,
}

/// A column expressed as a linear combination of the others.
#[derive(Clone, Debug, PartialEq)]
pub struct Explained {
    /// The index of the column.
    pub column: usize,
    /// The coefficient of each column.
    pub by: Vec<f64>,
}

impl Sums {
    /// Computes the sums of `rows`. Each row has the same number of columns and a positive total.
    pub fn of(rows: &[(Vec<f64>, f64)]) -> Sums {
        let columns = rows.first().map_or(0, |(row, _)| row.len());
        let sum =
            |of: &dyn Fn(&[f64], f64) -> f64| rows.iter().map(|(row, sum)| of(row, *sum)).sum();
        let product = |a: usize, b: usize| sum(&|row, sum| row[a] * row[b] / (sum * sum));
        Sums {
            products: (0..columns).map(|a| (0..columns).map(|b| product(a, b)).collect()).collect(),
            totals: (0..columns).map(|a| sum(&|row, sum| row[a] / sum)).collect(),
            rows: rows.len() as f64,
        }
    }

    /// Splits the columns into independent ones and their linear combinations. Earlier columns take
    /// precedence.
    pub fn apart(&self) -> (Vec<usize>, Vec<Explained>) {
        let (mut apart, mut explained) = (Vec::new(), Vec::new());
        for column in 0..self.totals.len() {
            let target = &self.products[column];
            let whole = target[column];
            let by = self.solve(&apart, target).unwrap_or_default();
            let covered: f64 =
                apart.iter().zip(&by).map(|(&other, price)| price * target[other]).sum();
            if whole > 0.0
                && whole - covered > whole * UNEXPLAINED_FRACTION_MIN * UNEXPLAINED_FRACTION_MIN
            {
                apart.push(column);
            } else {
                explained.push(Explained { column, by: self.spread(&apart, &by) });
            }
        }
        (apart, explained)
    }

    /// Fits non-negative coefficients (prices) to `columns`, and returns one for every column.
    /// Columns that are not listed get zero.
    pub fn prices(&self, columns: &[usize]) -> Vec<f64> {
        let mut best = (self.rows, Vec::new(), Vec::new());
        for choice in 1_usize..1 << columns.len() {
            let chosen = columns.iter().enumerate().filter(|(bit, _)| choice >> bit & 1 == 1);
            let chosen: Vec<usize> = chosen.map(|(_, &column)| column).collect();
            let Some(prices) = self.solve(&chosen, &self.totals) else { continue };
            let explained: f64 = chosen
                .iter()
                .zip(&prices)
                .map(|(&column, price)| price * self.totals[column])
                .sum();
            if prices.iter().all(|price| *price >= 0.0) && self.rows - explained < best.0 {
                best = (self.rows - explained, chosen, prices);
            }
        }
        self.spread(&best.1, &best.2)
    }

    fn spread(&self, columns: &[usize], prices: &[f64]) -> Vec<f64> {
        let mut all = vec![0.0; self.totals.len()];
        columns.iter().zip(prices).for_each(|(&column, &price)| all[column] = price);
        all
    }

    /// Solves for the prices of `columns` that best fit `target`, by Cholesky decomposition; `None`
    /// if they are not unique. Columns are scaled, since their sizes differ by orders of magnitude.
    fn solve(&self, columns: &[usize], target: &[f64]) -> Option<Vec<f64>> {
        let count = columns.len();
        let sizes: Vec<f64> = columns.iter().map(|&one| self.products[one][one].sqrt()).collect();
        let mut lower = vec![vec![0.0; count]; count];
        let mut solved: Vec<f64> = Vec::with_capacity(count);
        for row in 0..count {
            for column in 0..=row {
                let product = self.products[columns[row]][columns[column]];
                let done: f64 = (0..column).map(|k| lower[row][k] * lower[column][k]).sum();
                let rest = product / (sizes[row] * sizes[column]) - done;
                if row > column {
                    lower[row][column] = rest / lower[column][column];
                } else if rest > PIVOT_MIN {
                    lower[row][row] = f64::sqrt(rest);
                } else {
                    return None;
                }
            }
            let done: f64 =
                solved.iter().zip(&lower[row]).map(|(value, factor)| value * factor).sum();
            solved.push((target[columns[row]] / sizes[row] - done) / lower[row][row]);
        }
        for row in (0..count).rev() {
            let done: f64 = (row + 1..count).map(|k| lower[k][row] * solved[k]).sum();
            solved[row] = (solved[row] - done) / lower[row][row];
        }
        Some(solved.iter().zip(&sizes).map(|(value, size)| value / size).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sums(rows: &[[f64; 3]], prices: [f64; 3]) -> Sums {
        let total =
            |row: &[f64; 3]| row.iter().zip(prices).map(|(count, price)| count * price).sum();
        let rows: Vec<(Vec<f64>, f64)> =
            rows.iter().map(|row| (row.to_vec(), total(row))).collect();
        Sums::of(&rows)
    }

    fn close(got: &[f64], expected: &[f64]) {
        assert_eq!(got.len(), expected.len());
        for (got, expected) in got.iter().zip(expected) {
            assert!((got - expected).abs() <= 1e-6 * expected.abs().max(1e-9), "{got} {expected}");
        }
    }

    const ROWS: [[f64; 3]; 4] =
        [[1.0, 1e3, 5.0], [1.0, 2e3, 1.0], [1.0, 4e3, 7.0], [1.0, 9e3, 2.0]];

    #[test]
    fn prices_are_found_whatever_their_size() {
        let found = sums(&ROWS, [0.02, 3e-5, 4e-3]);
        assert_eq!(found.apart(), (vec![0, 1, 2], vec![]));
        close(&found.prices(&[0, 1, 2]), &[0.02, 3e-5, 4e-3]);
    }

    #[test]
    fn nothing_has_a_negative_price() {
        let prices = sums(&ROWS, [0.1, 3e-5, -4e-3]).prices(&[0, 1, 2]);
        assert!(prices[0] > 0.0 && prices[1] > 0.0, "{prices:?}");
        assert_eq!(prices[2], 0.0);
    }

    #[test]
    fn what_follows_from_others_has_no_price() {
        let rows = ROWS.map(|[one, many, _]| [one, many, 2.0 * many + 3.0 * one]);
        let (apart, explained) = sums(&rows, [0.02, 3e-5, 0.0]).apart();
        assert_eq!(apart, [0, 1]);
        assert_eq!(explained[0].column, 2);
        close(&explained[0].by, &[3.0, 2.0, 0.0]);
        let never = ROWS.map(|[one, many, _]| [one, many, 0.0]);
        assert_eq!(sums(&never, [0.02, 3e-5, 0.0]).apart().0, [0, 1]);
    }
}
