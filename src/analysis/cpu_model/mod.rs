//! **Experimental.** Predicts CPU cost at unmeasured settings and reports the error. Predicted
//! saturation can be several times too high. No I/O.
//!
//! Reading order: [`load`] (the offered load), [`terms`] (the causes of CPU time),
//! [`least_squares`] (the fit), [`costs`] (fitted costs and predictions), [`observed`] (the cells
//! of results), [`trial`] (validation), [`text`] (formatting).
//!
//! Cells with the largest value of a key that has three or more are held out of the fit, to
//! validate it.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

pub mod costs;
pub mod least_squares;
pub mod load;
pub mod observed;
pub mod terms;
pub mod text;
pub mod trial;

#[cfg(test)]
mod tests;
