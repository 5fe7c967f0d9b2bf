//! A file system on a loop device for one broker's logs, which can simulate power loss.
//!
//! The shutdown ioctl without a log flush drops all data and metadata that the kernel has not yet
//! written, as a power cut does. The drive's volatile cache is not lost, because the loop device
//! writes with direct I/O to a file on a device that keeps running. Killing a process loses none of
//! this, and is therefore never called power loss.
//!
//! Nothing is left behind, even after SIGKILL: dropping a disk unmounts it, the loop device
//! detaches after its last use (autoclear), and mounts are private to their thread's mount
//! namespace.
//!
//! `unsafe` is needed for two system calls without a safe wrapper.
//!
//! Source: spec/io.md section 4, "Power loss, honest simulation".

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::thread;
use std::time::{Duration, Instant};

use crate::config::log_dirs;
use crate::kafka::types::MonotonicTime;
use crate::runtime::measure::{clock, threads};

/// EXT4_IOC_SHUTDOWN and XFS_IOC_GOINGDOWN: `_IOR('X', 125, u32)`.
const SHUTDOWN: libc::Ioctl = 0x8004_587d_u32 as libc::Ioctl;
/// The journal is not flushed first.
const NO_LOG_FLUSH: u32 = 2;
/// A process that was killed may keep files open until the kernel has ended its io_uring.
const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(10);
/// The size of the trial disk, enough for a file system.
const TRIED_BYTES: u64 = 16 << 20;
const UNMOUNT_AGAIN: Duration = Duration::from_millis(5);

/// Why a loop disk could not be created, or failed.
#[derive(Debug, thiserror::Error)]
pub enum LoopDiskError {
    /// A private mount namespace could not be created.
    #[error("page-cache loss needs root: a mount namespace of its own")]
    Namespace(#[source] io::Error),
    /// The thread for the trial could not be spawned.
    #[error("page-cache loss: {0}")]
    Thread(#[source] io::Error),
    /// A program failed or is not there.
    #[error("page-cache loss: `{command}` failed: {reason}")]
    Command {
        /// The command line.
        command: String,
        /// The error message.
        reason: String,
    },
    /// A file or folder could not be made or opened.
    #[error("page-cache loss: {}", path.display())]
    File {
        /// The affected path.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
}

/// Checks that loop disks work in `folder`, by creating one and cutting its power on a separate
/// thread.
///
/// # Errors
/// The step that failed.
pub fn try_in(folder: &Path) -> Result<(), LoopDiskError> {
    let scratch = folder.join(format!("loop-disk-{}", std::process::id()));
    let tried = thread::scope(|scope| {
        let make = || {
            enter_mount_namespace()?;
            let image = scratch.with_extension("image");
            let disk = LoopDisk::create(&image, &scratch, TRIED_BYTES)?;
            disk.cut().map(drop)
        };
        let made = threads::start_in(scope, "loop disk", make).map_err(LoopDiskError::Thread)?;
        made.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    });
    // The directory and image may never have been created.
    let _ = (fs::remove_dir(&scratch), fs::remove_file(scratch.with_extension("image")));
    tried
}

/// Gives the calling thread, and whatever it starts from now on, a mount namespace of its own: what
/// is mounted there is seen nowhere else and ends with its last process.
///
/// # Errors
/// [`LoopDiskError`]: not root, or no namespaces.
pub fn enter_mount_namespace() -> Result<(), LoopDiskError> {
    // SAFETY: unshare takes flags and touches no memory; only this thread's view of mounts (and its
    // working directory, which stays) is made its own.
    let status = unsafe { libc::unshare(libc::CLONE_NEWNS) };
    if status != 0 {
        return Err(LoopDiskError::Namespace(io::Error::last_os_error()));
    }
    run("mount", &["--make-rprivate", "/"]).map(drop)
}

/// One mounted ext4 in an image file.
#[derive(Debug)]
pub struct LoopDisk {
    image: PathBuf,
    mount_point: PathBuf,
    is_mounted: bool,
}

impl LoopDisk {
    /// Makes `image` (sparse, of `size_bytes`) an ext4 and mounts it on `mount_point`, which is made.
    /// Call [`enter_mount_namespace`] on this thread first.
    ///
    /// # Errors
    /// [`LoopDiskError`].
    pub fn create(
        image: &Path,
        mount_point: &Path,
        size_bytes: u64,
    ) -> Result<LoopDisk, LoopDiskError> {
        let failed = |path: &Path| {
            let path = path.to_owned();
            move |source| LoopDiskError::File { path, source }
        };
        // The mount point itself may be the log directory of a Kafka that the run starts.
        mount_point
            .parent()
            .map_or(Ok(()), log_dirs::require_outside)
            .map_err(failed(mount_point))?;
        let file = File::create_new(image).map_err(failed(image))?;
        file.set_len(size_bytes).map_err(failed(image))?;
        fs::create_dir_all(mount_point).map_err(failed(mount_point))?;
        run("mkfs.ext4", &["-q", "-F", "-m", "0", &text(image)])?;
        let (image, mount_point) = (image.to_owned(), mount_point.to_owned());
        let mut disk = LoopDisk { image, mount_point, is_mounted: false };
        disk.mount()?;
        Ok(disk)
    }

    /// Where it is mounted.
    pub fn path(&self) -> &Path {
        &self.mount_point
    }

    /// Drops what was not synced: from now on every call on a file fails until
    /// [`LoopDisk::remount`]. Returns the time of the action.
    ///
    /// # Errors
    /// [`LoopDiskError::File`].
    pub fn cut(&self) -> Result<MonotonicTime, LoopDiskError> {
        let failed = |source| LoopDiskError::File { path: self.mount_point.clone(), source };
        let root = File::open(&self.mount_point).map_err(failed)?;
        let flags = NO_LOG_FLUSH;
        // SAFETY: the request reads one u32 through the pointer, which outlives the call.
        let status = unsafe { libc::ioctl(root.as_raw_fd(), SHUTDOWN, &raw const flags) };
        match status {
            0 => Ok(clock::now()),
            _ => Err(failed(io::Error::last_os_error())),
        }
    }

    /// Remounts the disk, so that only data on the device remains visible. No file may be open.
    ///
    /// # Errors
    /// [`LoopDiskError`].
    pub fn remount(&mut self) -> Result<(), LoopDiskError> {
        self.unmount()?;
        self.mount()
    }

    fn mount(&mut self) -> Result<(), LoopDiskError> {
        let shown = run("losetup", &["--find", "--show", "--direct-io=on", &text(&self.image)])?;
        let device = String::from_utf8_lossy(&shown.stdout).trim().to_owned();
        let mounted = run("mount", &["-t", "ext4", &device, &text(&self.mount_point)]);
        // A mounted loop device is detached when it is unmounted, and an unmounted one at once.
        let detached = run("losetup", &["--detach", &device]);
        mounted?;
        self.is_mounted = true;
        detached.map(drop)
    }

    fn unmount(&mut self) -> Result<(), LoopDiskError> {
        let deadline = Instant::now() + UNMOUNT_TIMEOUT;
        while self.is_mounted {
            match run("umount", &[&text(&self.mount_point)]) {
                Ok(_) => self.is_mounted = false,
                Err(error) if Instant::now() > deadline => return Err(error),
                Err(_) => thread::sleep(UNMOUNT_AGAIN),
            }
        }
        Ok(())
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        if self.unmount().is_err() {
            // A lazy unmount detaches at once, and completes when the last user is gone.
            let _ = run("umount", &["--lazy", &text(&self.mount_point)]);
        }
        let _ = fs::remove_file(&self.image);
    }
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

fn run(program: &str, arguments: &[&str]) -> Result<Output, LoopDiskError> {
    let failed = |reason: String| LoopDiskError::Command {
        command: format!("{program} {}", arguments.join(" ")),
        reason,
    };
    // These tools are usually in sbin, which the caller's PATH may lack.
    let path = std::env::var("PATH").unwrap_or_default() + ":/usr/sbin:/sbin";
    let output = Command::new(program).args(arguments).env("PATH", path).output();
    let output = output.map_err(|error| failed(error.to_string()))?;
    if output.status.success() {
        return Ok(output);
    }
    Err(failed(String::from_utf8_lossy(&output.stderr).trim().to_owned()))
}

#[cfg(test)]
mod tests;
