# shellcheck shell=dash
# The guest's side of guests.py. scripts/nvme/init.sh sources it, and lends it its functions.

[ $$ = 1 ] || { echo "this runs only inside the guest: use make calibrate" >&2; exit 2; }

slice=/sys/fs/cgroup/slice
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mkdir $slice $slice/sibling
for parent in /sys/fs/cgroup $slice; do
    echo +cpu +io +memory >"$parent/cgroup.subtree_control"
done
echo 8M >$slice/sibling/memory.max
echo 6000000 >/proc/sys/vm/dirty_bytes

# Each file system leaves the last quarter of a GiB to a neighbour.
stripe /dev/md0 md-a md-b
dmsetup create own --noudevsync --table "0 1572864 linear $(drive lvm) 0"
dmsetup create other --noudevsync --table "0 524288 linear $(drive lvm) 1572864"
dmsetup mknodes
ln -s "$(drive plain)" /dev/plain
ln -s "$(drive slow)" /dev/slow
ln -s /dev/dm-0 /dev/lvm
ln -s /dev/md0 /dev/raid
for volume in plain slow lvm raid; do
    mkfs.ext4 -qF -b 4096 -N 4096 -E nodiscard,lazy_journal_init=1 /dev/$volume 768M
done

inside() (
    echo 0 >"$slice/$1/cgroup.procs" && shift && exec "$@"
)

# Reads so many MiB of holes into the page cache of a group.
read_holes() {
    truncate -s "$2M" /data/holes && inside "$1" dd if=/data/holes of=/dev/null bs=1M
}

impose() {
    case $1 in
    io) echo "$device wbps=${WRITE_LIMIT:?}" >"$group/io.max" ;;
    cpu) echo "${QUOTA_US:?}" >"$group/cpu.max" ;;
    memory) awk '$1 == "anon" { print int(0.9 * $2) }' "$group/memory.stat" >"$group/memory.high" ;;
    sibling) while sleep 0.5 && [ -e /tmp/imposed ]; do read_holes sibling 9; done & ;;
    writer)
        target=/dev/$volume offset=96
        [ "$volume" != lvm ] || target=/dev/dm-1 offset=0
        while sleep 0.3 && [ -e /tmp/imposed ]; do
            dd if=/dev/zero of="$target" bs=8M count=1 seek=$offset oflag=direct conv=notrunc
        done &
        ;;
    esac
}

while read -r name volume conditions; do
    group=$slice/$name
    device=$(cat "/sys/block/$(basename "$(realpath "/dev/$volume")")/dev")
    mkdir "$group"
    mount -t ext4 -o noinit_itable,lazytime,commit=600 "/dev/$volume" /data
    case $conditions in
    *full*) echo 300M >"$group/memory.max" && read_holes "$name" 300 ;;
    esac
    inside "$name" ackmark run "/$name.toml" --no-floors --data /data --out "/out/$name" &
    run=$!
    while [ -d /proc/$run ] && ! find /data | grep -q 'cell-0-0.*log$'; do sleep 0.3; done
    sleep 4
    touch /tmp/imposed
    for condition in $conditions; do impose "$condition"; done
    sleep 3
    # Once the limit is lifted, dirty pages wait for the drive itself. The load must have ended by then.
    case $conditions in *full*) sleep 1 ;; esac
    rm /tmp/imposed
    echo max | tee "$group/cpu.max" >"$group/memory.high"
    echo "$device wbps=max" >"$group/io.max"
    wait
    umount /data
done </trials
