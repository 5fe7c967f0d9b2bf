//! **Experimental.** Predicts CPU cost at settings that were not measured from those that were, and
//! reports the error. Predicted saturation can be several times too high. Does no I/O.
//!
//! Reading order: [`load`] (what a cluster is asked to do), [`terms`] (what causes CPU time),
//! [`least_squares`] (how much each costs), [`costs`] (the costs of a run, and what follows for another
//! load), [`observed`] (the cells of results, those that are held out), [`trial`] (predicted against
//! measured), [`text`] (for people).
//!
//! Held-out cells have no part in the costs. They are those beyond what is seen: with the largest value of
//! any key that takes three or more.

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
