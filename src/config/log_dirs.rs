//! Keeps ackmark's folders out of Apache Kafka's log directories. Kafka treats every folder there
//! as a partition, and does not start if one is anything else.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{Access, access};

use super::files;

/// The file that identifies a Kafka log directory. ackmark's nodes have a file of this name too,
/// but only theirs has the key `role`.
const META_FILE: &str = "meta.properties";
/// Checkpoint files that only Kafka writes. They identify a log directory that lacks [`META_FILE`].
const CHECKPOINTS: [&str; 5] = [
    "bootstrap.checkpoint",
    "cleaner-offset-checkpoint",
    "log-start-offset-checkpoint",
    "recovery-point-offset-checkpoint",
    "replication-offset-checkpoint",
];
const REASON: &str = "is a Kafka log directory, where any other folder stops Kafka from starting";

/// The error for a path that leads into a Kafka log directory. Symbolic links are resolved in both
/// `log_dir` and `below`.
#[derive(Debug, thiserror::Error)]
#[error("{} {REASON}", log_dir.display())]
pub(crate) struct InLogDir {
    pub(crate) log_dir: PathBuf,
    /// The remainder of the path below the log directory, which is empty for the log directory
    /// itself.
    pub(crate) below: PathBuf,
}

impl InLogDir {
    /// Returns the Kafka log directory that would gain a folder if `path`, or a folder in it, were
    /// created.
    pub(crate) fn find(path: &Path) -> Option<InLogDir> {
        let mut resolved = PathBuf::new();
        for part in std::path::absolute(Path::new(".").join(path)).ok()?.components() {
            if part != Component::ParentDir {
                resolved.push(part);
                resolved = resolved.canonicalize().unwrap_or(resolved);
            } else if let Some(found) = InLogDir::around(&resolved).filter(|_| !resolved.exists()) {
                // Creating `new/../..` also creates `new` on the way.
                return Some(found);
            } else {
                resolved.pop();
            }
        }
        InLogDir::around(&resolved)
    }

    fn around(resolved: &Path) -> Option<InLogDir> {
        let log_dir = resolved.ancestors().filter(|ancestor| is_log_dir(ancestor)).last()?;
        let below = resolved.strip_prefix(log_dir).ok()?.to_owned();
        Some(InLogDir { log_dir: log_dir.to_owned(), below })
    }

    /// Returns the Kafka log directory's parent, as another place for ackmark's folders. Fails with
    /// the reason if the parent is not writable, or is on another file system than the requested
    /// path.
    pub(crate) fn parent(&self) -> Result<&Path, String> {
        let device = |path: &Path| {
            Some(path.ancestors().find_map(|ancestor| ancestor.metadata().ok())?.dev())
        };
        let wanted = device(&self.log_dir.join(&self.below));
        let parent = self.log_dir.parent().filter(|parent| device(parent) == wanted);
        let parent =
            parent.ok_or("it is a mount point, so its file system has no place beside it")?;
        match access(parent, Access::WRITE_OK | Access::EXEC_OK) {
            Ok(()) => Ok(parent),
            Err(_) => Err(format!("its parent {} is not writable", parent.display())),
        }
    }
}

fn is_log_dir(directory: &Path) -> bool {
    let meta = directory.join(META_FILE);
    let Ok(text) = meta.is_file().then(|| files::read_text(&meta)).transpose() else {
        // Treat an unreadable file as Kafka's, since Kafka often runs as a user whose files others
        // cannot read.
        return true;
    };
    let text = text.unwrap_or_default();
    let has = |key| text.lines().any(|line| line.split('=').next().map(str::trim) == Some(key));
    let has_checkpoint = || CHECKPOINTS.iter().any(|name| directory.join(name).exists());
    !has("role") && (has("broker.id") || has("node.id") || has_checkpoint())
}

/// Fails if `path` is a Kafka log directory or lies in one.
pub(crate) fn require_outside(path: &Path) -> io::Result<()> {
    InLogDir::find(path).map_or(Ok(()), |found| {
        let message = format!("{found}; the path must be outside it");
        Err(io::Error::new(io::ErrorKind::InvalidInput, message))
    })
}

/// Calls [`fs::create_dir`] for a path from the user, unless it lies in a Kafka log directory.
pub(crate) fn create_outside(path: &Path) -> io::Result<()> {
    require_outside(path).and_then(|()| fs::create_dir(path))
}

/// Calls [`fs::create_dir_all`] for a path from the user, unless it lies in a Kafka log directory.
pub(crate) fn create_all_outside(path: &Path) -> io::Result<()> {
    require_outside(path).and_then(|()| fs::create_dir_all(path))
}

/// Returns a shell script that does what [`require_outside`] does, for a host that does not have
/// this program yet. `directories` must already be quoted for the shell.
pub(crate) fn script_requiring_outside(directories: &str) -> String {
    let checkpoints = CHECKPOINTS.map(|name| format!("test -e \"$p/{name}\"")).join(" || ");
    format!(
        "for d in {directories}; do p=$(cd -P \"$d\" >/dev/null 2>&1 && pwd -P); \
         while test -n \"$p\"; do m=\"$p/{META_FILE}\"; \
         if ! grep -qs '^ *role *=' \"$m\" && {{ test -f \"$m\" && ! test -r \"$m\" || \
         grep -qsE '^ *(broker|node)[.]id *=' \"$m\" || {checkpoints}; }}; \
         then echo \"data = $d: $p {REASON}; the path must be outside it\" >&2; exit 1; fi; \
         p=${{p%/*}}; done; done"
    )
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;
    use std::process::Command;

    use super::*;

    #[test]
    fn the_program_and_its_script_tell_kafka_s_directories_from_others() {
        for (file, text, is_kafka) in [
            (META_FILE, "#\nversion=0\nbroker.id=1\n", true),
            (META_FILE, "version=1\r\ncluster.id=a\r\nnode.id = 1\r\n", true),
            ("recovery-point-offset-checkpoint", "", true),
            (META_FILE, "version=1\ncluster.id=a\nnode.id=1\nrole=broker\n", false),
            (META_FILE, "title=photos\n", false),
            (".kafka_cleanshutdown", "", false),
        ] {
            let root = tempfile::tempdir().unwrap();
            fs::write(root.path().join(file), text).unwrap();
            fs::create_dir(root.path().join("t-0")).unwrap();
            for path in [root.path(), &root.path().join("t-0")] {
                assert_eq!(require_outside(path).is_err(), is_kafka, "{file}: {text}");
                let script = script_requiring_outside(&format!("'{}'", path.display()));
                let status = Command::new("sh").args(["-c", &script]).output().unwrap().status;
                assert_eq!(!status.success(), is_kafka, "{file}: {text}");
            }
        }
    }

    #[test]
    fn a_path_is_judged_by_where_its_folders_would_be() {
        let root = tempfile::tempdir().unwrap();
        let at = |path: &str| root.path().join(path);
        fs::create_dir_all(at("logs/t-0")).unwrap();
        fs::write(at("logs/meta.properties"), "node.id=1").unwrap();
        symlink(at("logs/t-0"), at("link")).unwrap();
        for path in ["logs", "logs/a/b", "link/a", "link/../a", "a/../logs/a", "logs/a/../../b"] {
            assert!(create_all_outside(&at(path)).is_err(), "{path}");
        }
        for path in ["logs-2", "logs/../a", "link/../../b/c"] {
            create_all_outside(&at(path)).unwrap();
        }
        assert_eq!(fs::read_dir(at("logs")).unwrap().count(), 2);
    }

    #[test]
    fn a_mount_point_has_no_place_beside_it() {
        let mounted = InLogDir { log_dir: "/proc".into(), below: "results".into() };
        assert!(mounted.parent().unwrap_err().contains("mount point"));
    }
}
