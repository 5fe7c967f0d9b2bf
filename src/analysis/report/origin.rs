//! Describes in one line where a result was measured.

use serde_json::Value;

use crate::analysis::results::schema::RunResult;

/// Describes the processor, kernel, file system, device and build, with `unknown` for whatever the
/// result lacks. For a run with `--hosts`, describes each kind of host and then the load
/// generator's processor.
pub fn host(result: &RunResult) -> String {
    let environment = &result.environment;
    let machines = match environment["hosts"].as_array() {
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
                processor(&environment["driver"])
            )
        }
    };
    format!("{machines}, ackmark {} ({})", result.tool.version, result.tool.build)
}

fn machine(environment: &Value) -> String {
    let [kernel, filesystem, device] = ["/kernel/release", "/filesystem/kind", "/device/name"]
        .map(|pointer| fact(environment, pointer));
    format!("{}, Linux {kernel}, {filesystem} on {device}", processor(environment))
}

fn processor(environment: &Value) -> String {
    format!("{}, {} CPUs", fact(environment, "/cpu/model"), fact(environment, "/cpu/allowed_count"))
}

fn fact(environment: &Value, pointer: &str) -> String {
    match environment.pointer(pointer) {
        None | Some(Value::Null) => "unknown".to_owned(),
        Some(Value::String(text)) => text.clone(),
        Some(other) => other.to_string(),
    }
}
