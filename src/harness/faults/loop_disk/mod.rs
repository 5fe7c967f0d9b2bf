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

/// The ioctl that shuts a file system down. ext4 calls it `EXT4_IOC_SHUTDOWN` and XFS
/// `XFS_IOC_GOINGDOWN`, and both define it as `_IOR('X', 125, u32)`.
const SHUTDOWN: libc::Ioctl = 0x8004_587d_u32 as libc::Ioctl;
/// The flag for the shutdown ioctl that skips flushing the file system's journal.
const NO_LOG_FLUSH: u32 = 2;
/// How long unmounting is retried. A killed process may keep files open until the kernel has torn
/// down its io_uring.
const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(10);
/// The size of the disk with which `try_in` tests loop devices, in bytes. It only needs to hold an
/// empty ext4 file system.
const TRIAL_DISK_BYTES: u64 = 16 << 20;
const UNMOUNT_RETRY_DELAY: Duration = Duration::from_millis(5);

/// Why a loop disk could not be created, or failed.
#[derive(Debug, thiserror::Error)]
pub enum LoopDiskError {
    /// A private mount namespace could not be created.
    #[error("page-cache loss needs root, to create a private mount namespace")]
    Namespace(#[source] io::Error),
    /// The thread that tests loop devices could not be spawned.
    #[error("page-cache loss: {0}")]
    Thread(#[source] io::Error),
    /// An external command failed or is not installed.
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
            let disk = LoopDisk::create(&image, &scratch, TRIAL_DISK_BYTES)?;
            disk.cut().map(drop)
        };
        let made = threads::start_in(scope, "loop disk", make).map_err(LoopDiskError::Thread)?;
        made.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    });
    // The directory and image may never have been created.
    let _ = (fs::remove_dir(&scratch), fs::remove_file(scratch.with_extension("image")));
    tried
}

/// Moves the calling thread into a new, private mount namespace, which its future children inherit.
/// Mounts made there are invisible elsewhere, and disappear with the namespace's last process.
///
/// # Errors
/// [`LoopDiskError`] if the process is not root, or if mount namespaces are unavailable.
pub fn enter_mount_namespace() -> Result<(), LoopDiskError> {
    // SAFETY: `unshare` takes only flags and accesses no memory. It affects only this thread, which
    // gets its own mount table and keeps its working directory.
    let status = unsafe { libc::unshare(libc::CLONE_NEWNS) };
    if status != 0 {
        return Err(LoopDiskError::Namespace(io::Error::last_os_error()));
    }
    run("mount", &["--make-rprivate", "/"]).map(drop)
}

/// An ext4 file system in an image file, mounted through a loop device.
#[derive(Debug)]
pub struct LoopDisk {
    image: PathBuf,
    mount_point: PathBuf,
    is_mounted: bool,
}

impl LoopDisk {
    /// Creates the sparse file `image` of `size_bytes`, formats it as ext4, creates `mount_point`
    /// and mounts the image there. Call [`enter_mount_namespace`] on this thread first.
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
        // Check only the parent, because the mount point itself may be the log directory of a Kafka
        // broker that the run starts.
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

    /// Returns the disk's mount point.
    #[cfg(any(test, feature = "internals"))]
    pub fn path(&self) -> &Path {
        &self.mount_point
    }

    /// Simulates a power cut by discarding all unsynced data, and returns the time of the cut.
    /// Every file operation on the disk then fails until [`LoopDisk::remount`].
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
        // Request the detach now. The kernel defers it until the unmount if the mount succeeded,
        // and otherwise detaches the device at once.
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
                Err(_) => thread::sleep(UNMOUNT_RETRY_DELAY),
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
