//! Tests of the coordinator: conformance vectors and further cases.

mod requests;
mod vectors;
