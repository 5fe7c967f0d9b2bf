"""Builds a guest from Debian packages and boots it in QEMU, without a network."""

import argparse
import lzma
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

HERE = Path(__file__).parent
PACKAGES = ["busybox-static", "btrfs-progs", "liblzo2-2", "dmsetup", "libdevmapper1.02.1"]
PACKAGES += ["e2fsprogs", "libext2fs2", "mdadm"]
TOOLS = ["dmsetup", "mdadm", "mkfs.btrfs", "mkfs.ext4"]
MODULES = ["crc32c_generic", "nvme", "ext4", "raid0", "dm_mod"]
FOLDERS = [
    "bin",
    "data",
    "dev",
    "lib",
    "lib64",
    "modules",
    "out",
    "proc",
    "run",
    "sys",
    "tmp",
    "tools",
]
DRIVE_BYTES = 1 << 30
BOOT_TIMEOUT_S = 900
SLOW_BYTES_PER_S = 512 << 10
# A leaky bucket acts like an SLC cache: four times as fast until it is full.
SLOWDOWN = (
    f",throttling.bps-write={SLOW_BYTES_PER_S},throttling.bps-write-max={4 * SLOW_BYTES_PER_S}"
    ",throttling.bps-write-max-length=9"
)


@dataclass(frozen=True)
class Hardware:
    """`smp` is QEMU's option of that name. Each NUMA node is a socket with 1 GiB."""

    smp: str
    numa_nodes: int = 1
    kernel_options: str = ""
    qemu_options: str = ""
    # What the drives with these serial numbers write at most.
    bytes_per_s: dict[str, int] = field(default_factory=dict)

    def arguments(self) -> list[str]:
        arguments = ["-smp", self.smp, "-m", f"{self.numa_nodes}G", *self.qemu_options.split()]
        for node in range(self.numa_nodes if self.numa_nodes > 1 else 0):
            arguments += ["-object", f"memory-backend-ram,id=ram{node},size=1G"]
            arguments += ["-numa", f"node,nodeid={node},memdev=ram{node}"]
            arguments += ["-numa", f"cpu,node-id={node},socket-id={node}"]
        return arguments


SMALL = Hardware(os.environ.get("GUEST_CPUS", "1"))


def require_tools(parser: argparse.ArgumentParser) -> None:
    for tool in ["qemu-system-x86_64", "apt-get", "strip"]:
        if not shutil.which(tool):
            parser.error(f"{tool} not found: on Debian, apt-get install qemu-system-x86 binutils")


def output(*command: str | Path, cwd: Path | None = None) -> str:
    return subprocess.check_output(command, cwd=cwd, text=True)


def unpack(packages: list[str], root: Path) -> Path:
    """Unpacks packages, given by name or as .deb files, unless `root` exists. Installs nothing."""
    if not root.exists():
        with tempfile.TemporaryDirectory(dir=root.parent) as name:
            scratch = Path(name)
            for package in packages:
                if package.endswith(".deb"):
                    shutil.copy(package, scratch)
                else:
                    output("apt-get", "download", "-qq", package, cwd=scratch)
            for archive in scratch.glob("*.deb"):
                output("dpkg-deb", "--extract", archive, scratch / "root")
            (scratch / "root").rename(root)
    return root


def kernel_package(series: str) -> str:
    """The newest cloud kernel of a series such as 6.1, or with 6.1-generic the one with hwmon."""
    version = series.removesuffix("-generic")
    flavour = "-cloud" if version == series else ""
    pattern = rf"^linux-image-{re.escape(version)}\..*[0-9]{flavour}-amd64-unsigned$"
    found = output("apt-cache", "search", "--names-only", pattern).splitlines()
    if not found:
        raise SystemExit(f"apt has no Linux {series}: run apt-get update, or name a .deb file")
    names = [line.split()[0] for line in found]
    return max(names, key=lambda name: [int(part) for part in re.findall(r"\d+", name)])


def unpack_kernel(wanted: str, work: Path) -> Path:
    """`wanted` is a series or a .deb file."""
    package = wanted if wanted.endswith(".deb") else kernel_package(wanted)
    return unpack([package], work / Path(package).name.removesuffix(".deb"))


def copy_modules(kernel: Path, target: Path, wanted: list[str]) -> None:
    """Numbers the modules in dependency order. One that has no file is built in."""
    files = {path.name.split(".")[0].replace("-", "_"): path for path in kernel.rglob("*.ko*")}
    ordered: list[bytes] = []

    def add(name: str) -> None:
        if path := files.pop(name.replace("-", "_"), None):
            code = lzma.decompress(path.read_bytes()) if path.suffix == ".xz" else path.read_bytes()
            for names in re.findall(rb"\0depends=([\w,-]+)", code):
                for dependency in names.decode().split(","):
                    add(dependency)
            ordered.append(code)

    for name in wanted:
        add(name)
    for index, code in enumerate(ordered):
        (target / f"{index:02}.ko").write_bytes(code)


def build_initrd(
    ackmark: Path, tools: Path, kernel: Path, initrd: Path, btrfs: bool, files: Iterable[Path] = ()
) -> None:
    with tempfile.TemporaryDirectory(dir=initrd.parent) as name:
        root = Path(name)
        for folder in FOLDERS:
            (root / folder).mkdir()
        busybox = shutil.copy(next(tools.rglob("bin/busybox")), root / "bin")
        for tool in TOOLS:
            shutil.copy(next(tools.rglob(f"sbin/{tool}")), root / "tools")
        output("strip", "-o", root / "tools/ackmark", ackmark)
        search = os.pathsep.join(map(str, tools.rglob("x86_64-linux-gnu")))
        needed = output("env", f"LD_LIBRARY_PATH={search}", "ldd", *(root / "tools").iterdir())
        for library in set(re.findall(r"=> (/.*) \(", needed)):
            shutil.copy(library, root / "lib")
        shutil.copy("/lib64/ld-linux-x86-64.so.2", root / "lib64")
        shutil.copy(HERE / "init.sh", root / "init")
        for file in [*HERE.glob("*.toml"), *files]:
            shutil.copy(file, root)
        copy_modules(kernel, root / "modules", [*MODULES, "btrfs"] if btrfs else MODULES)
        names = "\n".join(str(path.relative_to(root)) for path in sorted(root.rglob("*")))
        pack = [busybox, "cpio", "-o", "-H", "newc", "-F", initrd]
        subprocess.run(pack, cwd=root, input=names, text=True, check=True)


def nvme_devices(serial: str) -> list[str]:
    if serial == "multipath":
        paths = [f"nvme,id=path{index},serial={serial},subsys=shared" for index in range(2)]
        return ["nvme-subsys,id=shared", *paths, f"nvme-ns,bus=path0,drive=drive-{serial}"]
    size = 4096 if serial == "4k" else 512
    blocks = f"logical_block_size={size},physical_block_size={size}"
    return [f"nvme,serial={serial},drive=drive-{serial},{blocks}"]


def boot(
    kernel: Path,
    initrd: Path,
    drives: list[str],
    layouts: list[str],
    out: Path,
    hardware: Hardware = SMALL,
) -> None:
    """Runs the layouts and leaves the guest's files and its console output in `out`."""
    out.mkdir()
    # With a thread each, emulated CPUs spin while they wait for one that the host has descheduled.
    accelerator = os.environ.get("GUEST_ACCEL", "tcg,thread=single")
    command = ["qemu-system-x86_64", "-accel", accelerator, "-cpu", "Nehalem"]
    command += [*hardware.arguments(), "-nodefaults", "-no-reboot"]
    command += ["-nic", "none", "-display", "none", "-serial", f"file:{out / 'console'}"]
    command += ["-kernel", str(next(kernel.glob("boot/vmlinuz-*"))), "-initrd", str(initrd)]
    options = "console=ttyS0 quiet panic=-1 mitigations=off no_timer_check cryptomgr.notests"
    options += f" init_on_alloc=0 norandmaps {hardware.kernel_options}"
    # A busy host must not make the guest change its clock source, which is part of its identity.
    command += ["-append", f"{options} clocksource=tsc tsc=reliable LAYOUTS={','.join(layouts)}"]
    with tempfile.TemporaryDirectory(dir=out) as name:
        for serial in [*drives, "out"]:
            with Path(name, serial).open("wb") as image:
                # An unpaced cell asks for gigabytes of free space.
                image.truncate(DRIVE_BYTES * (4 if serial == "slowdown" else 1))
            limits = SLOWDOWN if serial == "slowdown" else ""
            if serial in hardware.bytes_per_s:
                limits = f",throttling.bps-write={hardware.bytes_per_s[serial]}"
            command += [
                "-drive",
                f"id=drive-{serial},file={serial},if=none,format=raw,cache=unsafe{limits}",
            ]
            for device in nvme_devices(serial):
                command += ["-device", device]
        subprocess.run(command, cwd=name, check=True, timeout=BOOT_TIMEOUT_S)
        output("tar", "-xmf", Path(name, "out"), "-C", out)
    if not (out / "sysfs.txt").exists():
        raise SystemExit(f"the guest did not finish: see {out / 'console'}")
