//! Separates a remote command's output from what the login prints: sshd's banner, and whatever the
//! shell's start-up files and exit traps write.

use std::ffi::OsString;
use std::io::BufRead;

const BEGIN: &str = ":ackmark-output-begins";
const END: &str = ":ackmark-output-ends";

/// Returns `script`, extended to print a marker line before its output.
pub(in crate::harness::deployment) fn marked(script: &str) -> String {
    format!("echo {BEGIN}; {script}")
}

/// Returns `script`, extended to print a marker line before its output and, if it succeeds, another
/// one after.
pub(in crate::harness::deployment) fn enclosed(script: &str) -> String {
    marked(&format!("{script} && echo {END}"))
}

/// Whether the last of the arguments of `ssh` runs a [`marked`] script.
pub(super) fn is_marked(arguments: &[OsString]) -> bool {
    arguments.last().is_some_and(|script| script.to_string_lossy().contains(&marked("")))
}

/// Returns the remote host, if `arguments` are those of an `ssh` that runs a [`marked`] script.
pub(super) fn destination(arguments: &[OsString]) -> Option<String> {
    let [.., host, _] = arguments else { return None };
    is_marked(arguments).then(|| host.to_string_lossy().into_owned())
}

/// Discards `output` up to and including the begin marker, or all of it if there is none. The login
/// banner before the marker need not be UTF-8 or end with a newline.
pub(super) fn skip(output: impl BufRead) {
    output.split(b'\n').map_while(Result::ok).find(|line| line.ends_with(BEGIN.as_bytes()));
}

/// Returns the output of an [`enclosed`] script without the login's output, or `None` if the script
/// did not complete.
pub(in crate::harness::deployment) fn strip(mut output: &[u8]) -> Option<&[u8]> {
    skip(&mut output);
    let end = output.windows(END.len()).rposition(|window| window == END.as_bytes())?;
    Some(&output[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_output_of_the_command_is_kept() {
        for (login, script, expected) in [
            (":", r"printf 'a\n'", Some(&b"a\n"[..])),
            (r"printf 'Welcome\n\377 $ '; trap 'echo bye' EXIT", "printf a", Some(&b"a"[..])),
            ("echo Welcome", "if false; then echo a; fi", Some(&b""[..])),
            ("echo 'Log in as another user'; exit", "printf a", None),
        ] {
            let script = format!("{login}; {}", enclosed(script));
            let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
            assert_eq!(strip(&output.stdout), expected, "{script}");
        }
    }
}
