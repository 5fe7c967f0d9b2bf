//! Exit statuses (spec/measurement.md M50).

use std::error::Error;
use std::process::ExitCode;

use crate::harness::runner::reason::with_sources;

/// The outcome of a command, which determines the process's exit status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Status 0: the command succeeded.
    Done,
    /// Status 1: a target was missed, or there is a regression.
    Short,
    /// Status 2: the arguments, a workload or a directory cannot be used.
    Usage,
    /// Status 3: a node failed, records failed, or nothing was measured.
    Invalid,
    /// Status 4: the results were measured in different environments, so they cannot be compared.
    OtherEnvironment,
    /// Status 5: a verdict on a load is inconclusive, a run turned out to differ from its workload,
    /// or `ackmark gate` had no run to compare with or, under `--fail-on-inconclusive`, could not
    /// decide whether there is a regression.
    Inconclusive,
    /// Status 6: a record was lost, or another guarantee about the data was violated.
    DataWrong,
    /// Status 130: a signal interrupted the command. Any partial result is stored.
    Interrupted,
    /// The exit status of the node that `ackmark keep` supervised.
    AsNode(u8),
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(match exit {
            Exit::Done => 0,
            Exit::Short => 1,
            Exit::Usage => 2,
            Exit::Invalid => 3,
            Exit::OtherEnvironment => 4,
            Exit::Inconclusive => 5,
            Exit::DataWrong => 6,
            Exit::Interrupted => 130,
            Exit::AsNode(status) => status,
        })
    }
}

/// The error that ends a command: an exit status and one message for standard error.
#[derive(Debug)]
pub struct Failure {
    /// The exit status of the process.
    pub exit: Exit,
    /// The error message, with the cause and the allowed values.
    pub message: String,
}

impl Failure {
    /// Creates a failure with status 2, for an argument or an input file that cannot be used.
    pub fn usage(error: &dyn Error) -> Failure {
        Failure::unusable(with_sources(error))
    }

    /// Creates a failure with status 2 from a message. See [`Failure::usage`].
    pub fn unusable(message: String) -> Failure {
        Failure { exit: Exit::Usage, message }
    }

    /// Creates a failure with status 3, for an error that occurred after the work had begun.
    pub fn failed(error: &dyn Error) -> Failure {
        Failure::invalid(with_sources(error))
    }

    /// Creates a failure with status 3 from a message. See [`Failure::failed`].
    pub fn invalid(message: String) -> Failure {
        Failure { exit: Exit::Invalid, message }
    }
}
