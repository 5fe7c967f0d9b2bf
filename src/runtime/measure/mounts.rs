//! Parses the kernel's mount table.

use std::path::{Path, PathBuf};

/// The calling thread's mount table. The thread may have its own mount namespace.
pub(crate) const MOUNTS: &str = "/proc/thread-self/mountinfo";

/// One row of /proc/thread-self/mountinfo.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// The directory on which the file system is mounted.
    pub mount_point: PathBuf,
    /// The file system's type, as the kernel names it.
    pub kind: String,
    /// The mounted device or other source.
    pub source: String,
    /// Options of this mount and of the file system, joined by commas.
    pub options: String,
}

/// Returns the mount that `directory` is on: the one with the longest mount point that contains it.
/// Among equal mount points the last row wins, since a later mount hides an earlier one.
pub(crate) fn mount_of(mountinfo: &str, directory: &Path) -> Option<Mount> {
    let above = mountinfo.lines().filter_map(parse_mount);
    above
        .filter(|mount| directory.starts_with(&mount.mount_point))
        .max_by_key(|mount| mount.mount_point.as_os_str().len())
}

/// Parses one row in the format of proc_pid_mountinfo(5), in which the optional fields end at a
/// lone dash.
pub(crate) fn parse_mount(row: &str) -> Option<Mount> {
    let (left, right) = row.split_once(" - ")?;
    let mut left = left.split(' ').skip(4);
    let (mount_point, mount_options) = (left.next()?, left.next()?);
    let mut right = right.split(' ');
    let (kind, source) = (right.next()?, right.next()?);
    let options = match right.next() {
        Some(super_options) => format!("{mount_options},{super_options}"),
        None => mount_options.to_owned(),
    };
    Some(Mount {
        mount_point: PathBuf::from(unescape(mount_point)),
        kind: kind.to_owned(),
        source: unescape(source),
        options: without_repeats(&options),
    })
}

fn without_repeats(options: &str) -> String {
    let mut kept: Vec<&str> = Vec::new();
    for option in options.split(',') {
        if !kept.contains(&option) {
            kept.push(option);
        }
    }
    kept.join(",")
}

/// Undoes the kernel's escaping of spaces, tabs, newlines and backslashes as three octal digits.
fn unescape(field: &str) -> String {
    let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
    escapes.iter().fold(field.to_owned(), |text, (code, plain)| text.replace(code, plain))
}
