//! Safe wrappers for the system calls that std lacks.

use std::ffi::CString;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Duration;

/// The type, size and free space of a file system, as reported by statfs(2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FileSystemStatus {
    pub magic: u64,
    pub total_bytes: u64,
    /// The bytes available to an unprivileged user.
    pub free_bytes: u64,
    pub free_inodes: u64,
}

pub(super) fn file_system_status(path: &Path) -> io::Result<FileSystemStatus> {
    let path = CString::new(path.as_os_str().as_bytes())?;
    // SAFETY: an all-zero `statfs` is a valid value of that plain struct of integers.
    let mut status: libc::statfs = unsafe { std::mem::zeroed() };
    // SAFETY: the path is NUL-terminated and `status` is writable; both outlive the call.
    let result = unsafe { libc::statfs(path.as_ptr(), &raw mut status) };
    if result != 0 {
        return Err(io::Error::last_os_error());
    }
    // The widths of these fields differ by architecture; magic numbers are 32 bits everywhere.
    let block_bytes = status.f_bsize as u64;
    Ok(FileSystemStatus {
        magic: (status.f_type as u64) & 0xffff_ffff,
        total_bytes: status.f_blocks as u64 * block_bytes,
        free_bytes: status.f_bavail as u64 * block_bytes,
        free_inodes: status.f_ffree as u64,
    })
}

/// Calls syncfs(2), which returns once the file system of `file` has written back all dirty data.
pub(super) fn sync_file_system(file: &File) -> io::Result<()> {
    // SAFETY: the descriptor is open during the call, which takes nothing else.
    match unsafe { libc::syncfs(file.as_raw_fd()) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Starts write-back of a byte range with sync_file_range(2), and waits for its completion if
/// `waits` is set.
pub(super) fn write_range_back(
    file: &File,
    offset: u64,
    bytes: u64,
    waits: bool,
) -> io::Result<()> {
    let waiting = libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    let flags = libc::SYNC_FILE_RANGE_WRITE | if waits { waiting } else { 0 };
    // SAFETY: takes plain integers; the descriptor is open.
    match unsafe { libc::sync_file_range(file.as_raw_fd(), offset as i64, bytes as i64, flags) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Returns the bytes of `file` that are dirty or under write-back. This uses cachestat(2), which
/// needs Linux 6.5.
pub(super) fn unwritten_bytes(file: &File) -> io::Result<u64> {
    /// The system call number of cachestat(2), which the libc crate lacks for most targets. It
    /// differs only on Alpha and MIPS.
    const SYS_CACHESTAT: libc::c_long = 451;
    let whole_file = [0_u64; 2];
    let mut pages = [0_u64; 5];
    // SAFETY: the arrays have the layouts of `cachestat_range` and `cachestat`, and outlive the call.
    let result = unsafe {
        libc::syscall(SYS_CACHESTAT, file.as_raw_fd(), whole_file.as_ptr(), pages.as_mut_ptr(), 0)
    };
    if result != 0 {
        return Err(io::Error::last_os_error());
    }
    let [_, dirty, under_write_back, ..] = pages;
    Ok((dirty + under_write_back) * crate::runtime::engine::direct_write::page_bytes()? as u64)
}

/// The alignment that a file system requires for `O_DIRECT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DioAlignment {
    pub memory_bytes: u32,
    /// The alignment of offsets and lengths, in bytes. Zero means that the file does not support
    /// `O_DIRECT`.
    pub offset_bytes: u32,
}

/// Returns the `O_DIRECT` alignment of `file`, or `None` if the kernel or the file system does not
/// support `STATX_DIOALIGN` (Linux 6.1).
pub(super) fn dio_alignment(file: &File) -> io::Result<Option<DioAlignment>> {
    // SAFETY: an all-zero `statx` is a valid value of that plain struct of integers.
    let mut answer: libc::statx = unsafe { std::mem::zeroed() };
    // SAFETY: the descriptor is open, the path is an empty NUL-terminated string as AT_EMPTY_PATH
    // wants it, and `answer` is writable and outlives the call.
    let result = unsafe {
        libc::statx(
            file.as_raw_fd(),
            c"".as_ptr(),
            libc::AT_EMPTY_PATH,
            libc::STATX_DIOALIGN,
            &raw mut answer,
        )
    };
    if result != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok((answer.stx_mask & libc::STATX_DIOALIGN != 0).then_some(DioAlignment {
        memory_bytes: answer.stx_dio_mem_align,
        offset_bytes: answer.stx_dio_offset_align,
    }))
}

/// Allocates `length_bytes` of disk space for `file` with fallocate(2), without changing the file's
/// size.
pub(super) fn reserve(file: &File, length_bytes: u64) -> io::Result<()> {
    let length = libc::off_t::try_from(length_bytes).map_err(io::Error::other)?;
    // SAFETY: takes plain integers; the descriptor is open.
    let result = unsafe { libc::fallocate(file.as_raw_fd(), libc::FALLOC_FL_KEEP_SIZE, 0, length) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Drops the file's clean pages from the page cache.
pub(super) fn drop_page_cache(file: &File) -> io::Result<()> {
    // SAFETY: takes plain integers; the descriptor is open.
    let errno = unsafe { libc::posix_fadvise(file.as_raw_fd(), 0, 0, libc::POSIX_FADV_DONTNEED) };
    if errno == 0 { Ok(()) } else { Err(io::Error::from_raw_os_error(errno)) }
}

/// Writes `data` at `position` with a single pwritev2(2) call and `RWF_DSYNC`. A short write is an
/// error.
pub(super) fn write_dsync(file: &File, data: &[u8], position: u64) -> io::Result<()> {
    let vector = libc::iovec { iov_base: data.as_ptr().cast_mut().cast(), iov_len: data.len() };
    let position = libc::off_t::try_from(position).map_err(io::Error::other)?;
    // SAFETY: the vector describes `data`, which the kernel only reads and which outlives the call.
    let written = unsafe {
        libc::pwritev2(file.as_raw_fd(), &raw const vector, 1, position, libc::RWF_DSYNC)
    };
    match usize::try_from(written) {
        Err(_) => Err(io::Error::last_os_error()),
        Ok(count) if count == data.len() => Ok(()),
        Ok(count) => Err(io::Error::new(
            io::ErrorKind::WriteZero,
            format!("short write: {count} of {} bytes", data.len()),
        )),
    }
}

/// Returns the kernel's tick rate in Hz, derived from the resolution of the coarse clock, which is
/// one tick.
pub(super) fn tick_hz() -> Option<u64> {
    let mut resolution = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `resolution` is writable and outlives the call.
    let result = unsafe { libc::clock_getres(libc::CLOCK_MONOTONIC_COARSE, &raw mut resolution) };
    let tick_ns = u64::try_from(resolution.tv_nsec).ok().filter(|ns| *ns > 0)?;
    (result == 0 && resolution.tv_sec == 0).then(|| (1_000_000_000 + tick_ns / 2) / tick_ns)
}

/// Returns the CPU time that process `pid` has used, or `None` if the process no longer exists.
pub(super) fn cpu_time(pid: libc::pid_t) -> Option<Duration> {
    let mut clock: libc::clockid_t = 0;
    // SAFETY: `clock` is writable and outlives the call.
    let result = unsafe { libc::clock_getcpuclockid(pid, &raw mut clock) };
    if result != 0 {
        return None;
    }
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is writable and outlives the call.
    let result = unsafe { libc::clock_gettime(clock, &raw mut time) };
    let (seconds, nanoseconds) = (time.tv_sec.try_into().ok()?, time.tv_nsec.try_into().ok()?);
    (result == 0).then(|| Duration::new(seconds, nanoseconds))
}

/// Reads the SMART / Health Information log page of an NVMe controller. Returns `None` if the
/// command fails.
pub(super) fn nvme_smart_log(controller: &File) -> Option<[u8; 512]> {
    /// `struct nvme_passthru_cmd` of `linux/nvme_ioctl.h`.
    #[derive(Default)]
    #[repr(C)]
    struct Command {
        opcode: u8,
        flags: u8,
        reserved: u16,
        namespace: u32,
        dwords_2_3: [u32; 2],
        metadata: u64,
        data: u64,
        metadata_bytes: u32,
        data_bytes: u32,
        dwords_10_15: [u32; 6],
        timeout_ms: u32,
        result: u32,
    }
    const _: () = assert!(size_of::<Command>() == 72);
    const ADMIN_COMMAND: u32 = 0xc048_4e41;
    const GET_LOG_PAGE: u8 = 2;
    // Command dword 10 requests log page 2 (SMART) with a length of 128 dwords, which is encoded as
    // 127.
    const SMART_PAGE: u32 = (127 << 16) | 2;
    let mut page = [0_u8; 512];
    let mut command = Command {
        opcode: GET_LOG_PAGE,
        namespace: u32::MAX,
        data: page.as_mut_ptr() as u64,
        data_bytes: 512,
        dwords_10_15: [SMART_PAGE, 0, 0, 0, 0, 0],
        ..Command::default()
    };
    // SAFETY: `command` has the kernel's layout and points to `page`, which has the stated length;
    // both are writable and outlive the call.
    let status = unsafe {
        libc::ioctl(controller.as_raw_fd(), ADMIN_COMMAND as libc::Ioctl, &raw mut command)
    };
    (status == 0).then_some(page)
}
