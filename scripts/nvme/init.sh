#!/bin/busybox sh
# shellcheck shell=dash
# Process 1 of the test guest. Runs the workload on each layout in LAYOUTS (from the kernel command
# line) and writes the results, as a tar archive, to the drive with the serial number `out`.

# It formats drives.
[ $$ = 1 ] || { echo "$0 runs only inside the guest: use make test-nvme" >&2; exit 2; }

/bin/busybox --install -s /bin
export PATH=/tools:/bin
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
ip link set lo up
for module in /modules/*; do insmod "$module"; done

# The device with this serial number. Controllers are probed asynchronously.
drive() {
    while :; do
        for node in /dev/nvme*n1; do
            read -r serial <"/sys/block/${node#/dev/}/device/serial" || continue
            [ "$serial" = "$1" ] && echo "$node" && return
        done 2>/dev/null
        sleep 0.2
    done
}

ext4() {
    mkfs.ext4 -qF -b 4096 -E nodiscard,lazy_journal_init=1 "$1" &&
        mount -t ext4 -o "noinit_itable,${2:-barrier}" "$1" "${3:-/data}"
}

stripe() {
    mdadm --create "$1" --quiet --run --level=0 --raid-devices=2 "$(drive "$2")" "$(drive "$3")"
}

map() {
    dmsetup create "$1" --noudevsync --table "0 $(blockdev --getsz "$2") linear $2 0" &&
        dmsetup mknodes
}

mount_layout() {
    case $1 in
    plain | 4k | multipath | slowdown) ext4 "$(drive "$1")" ;;
    nobarrier) ext4 "$(drive multipath)" nobarrier ;;
    dm-on-md) stripe /dev/md0 md-a md-b && map striped /dev/md0 && ext4 /dev/mapper/striped ;;
    md-write-through)
        for member in "$(drive through-a)" "$(drive through-b)"; do
            echo "write through" >"/sys/block/${member#/dev/}/queue/write_cache"
        done
        stripe /dev/md1 through-a through-b && ext4 /dev/md1
        ;;
    btrfs-on-dm)
        # With data checksums, newer kernels buffer direct writes, and ackmark refuses the run.
        map pool "$(drive btrfs)" && mkfs.btrfs -qfK /dev/mapper/pool &&
            mount -t btrfs -o nodatacow /dev/mapper/pool /data
        ;;
    *) return 1 ;;
    esac
}

# A drive per broker. Records each drive's name, and its counters before and after the run.
run_machine() {
    for broker in broker-1 broker-2 broker-3; do
        node=$(drive $broker)
        mkdir /$broker && ext4 "$node" barrier /$broker || return
        { basename "$node" && cat "/sys/block/${node#/dev/}/stat"; } >/out/machine/$broker
    done
    rm "${node%n1}"
    [ -d /sys/class/hwmon/hwmon0 ] && touch /out/machine/hwmon
    ackmark run /machine.toml --no-floors --out /out/machine \
        --data /broker-1 --data /broker-2 --data /broker-3 || return
    for file in /out/machine/broker-*; do
        read -r name <"$file"
        cat "/sys/block/$name/stat" >>"$file"
    done
}

# Runs on all CPUs, isolated ones too, and samples each thread's affinity and written bytes.
run_sampled() {
    ext4 "$(drive plain)" || return
    taskset -c "$(cat /sys/devices/system/cpu/online)" \
        ackmark run "/$1.toml" --no-floors --data /data --out "/out/$1" &
    run=$!
    while sleep 2 && nodes=$(cat "/proc/$run/task/$run/children" 2>/dev/null); do
        for node in $nodes; do
            grep -sF -e Name: -e Cpus_allowed_list: -e wchar: \
                "/proc/$node"/task/*/status "/proc/$node"/task/*/io
        done
    done >"/out/$1/threads"
    wait $run
}

# Traces io_uring's writes and all block requests. `no-fua` is the same load without the preset.
run_traced() {
    ext4 "$(drive fua)" || return
    cp /fua.toml /tmp/traced.toml
    [ "$1" = fua ] || sed -i '/^preset/d; /^warmup/d' /tmp/traced.toml
    tracing=/sys/kernel/tracing
    [ -f $tracing/trace ] || mount -t tracefs tracefs $tracing || return
    echo 8192 >$tracing/buffer_size_kb
    : >$tracing/trace
    for event in "$tracing"/events/io_uring/io_uring_submit_* \
        $tracing/events/io_uring/io_uring_complete $tracing/events/block/block_rq_issue; do
        echo 1 >"$event/enable" || return
    done
    ackmark run /tmp/traced.toml --no-floors --data /data --out "/out/$1"
    status=$?
    echo 0 >$tracing/events/enable
    cat $tracing/trace >"/out/$1/trace"
    return $status
}

# The block devices in the format of fixtures/sysfs.
list_sysfs() (
    cd /sys || exit
    for entry in class/block/*; do
        node=$(realpath "$entry")
        node=${node#/sys/}
        for link in "$entry" "$node"/slaves/* "$node"/device "$node"/device/device \
            "$node"/device/device/driver; do
            [ -L "$link" ] && echo "$link -> $(readlink "$link")"
        done
        for file in stat dm/name device/model device/serial device/firmware_rev queue/iostats \
            queue/write_cache queue/fua queue/logical_block_size; do
            [ -f "$node/$file" ] && read -r value <"$node/$file" && echo "$node/$file = $value"
        done
    done
)

for layout in $(echo "${LAYOUTS:?}" | tr , ' '); do
    echo "$layout"
    mkdir "/out/$layout"
    if [ "$layout" = machine ]; then
        run_machine
    elif [ -f "/$layout.sh" ]; then
        # shellcheck source=/dev/null
        . "/$layout.sh"
    elif [ "$layout" = leaders ] || [ "$layout" = replicas ]; then
        run_sampled "$layout"
    elif [ "$layout" = fua ] || [ "$layout" = no-fua ]; then
        run_traced "$layout"
    else
        workload=/$layout.toml
        [ -f "$workload" ] || workload=/workload.toml
        mount_layout "$layout" &&
            ackmark run "$workload" --no-floors --data /data --out "/out/$layout"
    fi >"/out/$layout/log" 2>&1
    echo $? >"/out/$layout/status"
    umount /data
done
list_sysfs >/out/sysfs.txt
tar -C /out -cf "$(drive out)" .
sync
poweroff -f
