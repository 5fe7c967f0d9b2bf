//! Embeds the commit and the workloads of `fixtures/workloads` in the program.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

const WORKLOADS: &str = "fixtures/workloads";
/// Folders of `WORKLOADS` that hold test input.
const NOT_SHIPPED: [&str; 2] = ["bad", "omb"];

fn main() -> io::Result<()> {
    for source in ["src", "templates", "build.rs", "Cargo.toml", "Cargo.lock", WORKLOADS] {
        watch(source);
    }
    let out = env::var_os("OUT_DIR").ok_or_else(|| io::Error::other("OUT_DIR is not set"))?;
    let out = PathBuf::from(out);

    let commit = packaged_commit().or_else(checked_out_commit);
    println!("cargo::rustc-env=ACKMARK_COMMIT={}", commit.as_deref().unwrap_or("unknown"));
    // Watching the reflog here would recompile the library for every commit. `src/main.rs`
    // includes it instead, so only the binary depends on it.
    let empty = out.join("empty");
    fs::write(&empty, "")?;
    let reflog = commit.as_deref().and_then(reflog).unwrap_or(empty);
    println!("cargo::rustc-env=ACKMARK_REFLOG={}", reflog.display());

    let mut workloads = Vec::new();
    collect_workloads(Path::new(WORKLOADS), "", &mut workloads)?;
    workloads.sort();
    fs::write(out.join("workloads.rs"), format!("&{workloads:?}"))
}

/// Cargo would rebuild every time for a path that does not exist.
fn watch(path: &str) {
    if Path::new(path).exists() {
        println!("cargo::rerun-if-changed={path}");
    }
}

/// Name and text of each workload. The name is its path without `experiments/` and `.toml`.
fn collect_workloads(
    folder: &Path,
    prefix: &str,
    found: &mut Vec<(String, String)>,
) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = format!("{prefix}{}", entry.file_name().display());
        let kind = entry.file_type()?;
        if kind.is_dir() && !NOT_SHIPPED.contains(&name.as_str()) {
            collect_workloads(&entry.path(), &format!("{name}/"), found)?;
        } else if let Some(name) = name.strip_suffix(".toml").filter(|_| kind.is_file()) {
            let name = name.trim_start_matches("experiments/");
            found.push((name.to_owned(), fs::read_to_string(entry.path())?));
        }
    }
    Ok(())
}

/// The commit that `cargo package` recorded.
fn packaged_commit() -> Option<String> {
    let json = fs::read_to_string(".cargo_vcs_info.json").ok()?.replace(char::is_whitespace, "");
    let commit = json.split_once(r#""sha1":""#)?.1.get(..12)?;
    let dirty = if json.contains(r#""dirty":true"#) { "-dirty" } else { "" };
    Some(format!("{commit}{dirty}"))
}

/// The abbreviated commit, with `-dirty` if tracked files were changed.
fn checked_out_commit() -> Option<String> {
    // Sources unpacked inside another repository must not take its commit.
    fs::metadata(".git").ok()?;
    git(&["describe", "--always", "--dirty", "--exclude=*", "--abbrev=12"])
}

/// The path of HEAD's reflog from `src`, if its last entry is `commit`.
fn reflog(commit: &str) -> Option<PathBuf> {
    fs::metadata(".git").ok()?;
    let path = |file| git(&["rev-parse", "--git-path", file]);
    let reflog = path("logs/HEAD")?;
    let entries = fs::read(&reflog).unwrap_or_default();
    let entries = String::from_utf8_lossy(&entries);
    let head = entries.lines().last().and_then(|entry| entry.split(' ').nth(1));
    if !head.is_some_and(|head| head.starts_with(commit.trim_end_matches("-dirty"))) {
        // The slow way, for a repository without a usable reflog.
        for file in ["HEAD", "logs/HEAD", "refs/heads", "reftable"] {
            watch(&path(file)?);
        }
        return None;
    }
    // Git never changes this file. It disappears with the repository, and so does the reflog.
    watch(&path("description")?);
    Some(Path::new("..").join(reflog))
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?.trim().to_owned();
    (output.status.success() && !text.is_empty()).then_some(text)
}
