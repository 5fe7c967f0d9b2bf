//! Describes in one line where a result was measured.

use crate::analysis::results::schema::{RecordedEnvironment, RunResult};

/// Describes the processor, kernel, file system, device and build, with `unknown` for whatever the
/// result lacks. For a run with `--hosts`, describes each kind of host and then the load
/// generator's processor.
pub fn host(result: &RunResult) -> String {
    let environment = &result.environment;
    let machines = match environment.hosts.get() {
        None => machine(environment),
        Some(hosts) => {
            let all: Vec<_> = hosts.iter().map(machine).collect();
            let kinds = all.iter().enumerate().filter(|(at, kind)| !all[..*at].contains(kind));
            let kinds =
                kinds.map(|(_, kind)| match all.iter().filter(|other| *other == kind).count() {
                    1 => format!("1 host of {kind}; "),
                    count => format!("{count} hosts of {kind}; "),
                });
            format!(
                "{}load generator on {}",
                kinds.collect::<String>(),
                processor(environment.of_load_generator())
            )
        }
    };
    format!("{machines}, ackmark {} ({})", result.tool.version, result.tool.build)
}

fn machine(environment: &RecordedEnvironment) -> String {
    let RecordedEnvironment { kernel, filesystem, device, .. } = environment;
    format!(
        "{}, Linux {}, {} on {}",
        processor(environment),
        kernel.release,
        filesystem.kind,
        device.name
    )
}

fn processor(environment: &RecordedEnvironment) -> String {
    format!("{}, {} CPUs", environment.cpu.model, environment.cpu.allowed_count)
}
