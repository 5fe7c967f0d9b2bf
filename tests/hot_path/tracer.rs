//! Counts the system calls of the shard threads of child processes, with ptrace(2).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, mpsc};
use std::{fs, io, thread};

const GET_SYSCALL_INFO: i64 = 0x420e;
const SYSCALL_INFO_ENTRY: u8 = 1;
const SYSCALL_STOP: i32 = libc::SIGTRAP | 0x80;

/// Calls by system call number.
pub type Counts = BTreeMap<i64, u64>;

/// Traces until the processes end.
pub struct Tracer {
    counts: Arc<Mutex<Vec<Counts>>>,
}

impl Tracer {
    /// Returns once every shard of `processes` is traced.
    pub fn attach(processes: &[u32]) -> io::Result<Tracer> {
        let mut shards = BTreeMap::new();
        for (index, process) in processes.iter().enumerate() {
            for task in fs::read_dir(format!("/proc/{process}/task"))? {
                let task = task?;
                let name = fs::read_to_string(task.path().join("comm")).unwrap_or_default();
                if name.trim_end().strip_prefix("shard ").is_some_and(|it| it.len() == 1) {
                    let id = task.file_name().to_string_lossy().parse().expect("a thread id");
                    shards.insert(id, index);
                }
            }
        }
        let counts = Arc::new(Mutex::new(vec![Counts::new(); processes.len()]));
        let (shared, (attached, outcome)) = (counts.clone(), mpsc::channel());
        // Only the thread that attaches may trace.
        thread::spawn(move || {
            attached.send(shards.keys().copied().try_for_each(seize)).expect("attach waits");
            while let Some((id, status)) = wait(-1) {
                if let Some(number) = entered_call(id, status) {
                    let mut counts = shared.lock().expect("no panic");
                    *counts[shards[&id]].entry(number).or_default() += 1;
                }
                resume(id, status);
            }
        });
        outcome.recv().expect("the tracer runs").map(|()| Tracer { counts })
    }

    /// The calls so far, by process.
    pub fn counts(&self) -> Vec<Counts> {
        self.counts.lock().expect("no panic").clone()
    }
}

/// A request that takes no pointer.
fn request(request: i64, id: i32, data: i32) -> io::Result<()> {
    // SAFETY: no argument is a pointer.
    match unsafe { libc::syscall(libc::SYS_ptrace, request, i64::from(id), 0_i64, i64::from(data)) }
    {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

fn seize(id: i32) -> io::Result<()> {
    request(libc::PTRACE_SEIZE.into(), id, libc::PTRACE_O_TRACESYSGOOD)?;
    request(libc::PTRACE_INTERRUPT.into(), id, 0)?;
    let (_, status) = wait(id).ok_or_else(io::Error::last_os_error)?;
    resume(id, status);
    Ok(())
}

/// The next stop or end of a thread that this thread traces; `None` once there are none.
fn wait(id: i32) -> Option<(i32, i32)> {
    let mut status = 0;
    // SAFETY: `status` is writable and outlives the call.
    let id = unsafe { libc::waitpid(id, &raw mut status, libc::__WALL | libc::__WNOTHREAD) };
    (id > 0).then_some((id, status))
}

fn resume(id: i32, status: i32) {
    let is_signal = status >> 16 == 0 && libc::WSTOPSIG(status) != SYSCALL_STOP;
    let signal = if is_signal { libc::WSTOPSIG(status) } else { 0 };
    // It fails for a thread that has ended.
    let _ = request(libc::PTRACE_SYSCALL.into(), id, signal);
}

fn entered_call(id: i32, status: i32) -> Option<i64> {
    if !libc::WIFSTOPPED(status) || libc::WSTOPSIG(status) != SYSCALL_STOP {
        return None;
    }
    // The start of `struct ptrace_syscall_info`: the kind of stop first, the number last.
    let mut info = [0_i64; 4];
    let (id, bytes) = (i64::from(id), size_of_val(&info));
    // SAFETY: the kernel writes at most `bytes` bytes to `info`.
    unsafe { libc::syscall(libc::SYS_ptrace, GET_SYSCALL_INFO, id, bytes, info.as_mut_ptr()) };
    (info[0].to_ne_bytes()[0] == SYSCALL_INFO_ENTRY).then_some(info[3])
}
