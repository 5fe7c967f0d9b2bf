# shellcheck shell=bash
# Builds the action's version of ackmark once, and keeps the program for later jobs.

# The files that the build reads.
SOURCES=(Cargo.toml Cargo.lock build.rs .cargo src templates fixtures/workloads docs/schema scripts/kafka/pom.xml)
KEPT_DAYS=30

# Prints the path at which the runner keeps this version. Its name is a digest of the sources, since a
# downloaded action does not know its commit, and its tag or branch may move. The digest also covers
# what the program needs from the machine.
kept_program() {
    local digest
    digest=$(
        cd "$GITHUB_ACTION_PATH" && {
            find "${SOURCES[@]}" -type f -print0 | LC_ALL=C sort -z | xargs -0 sha256sum
            # A build from a checkout embeds the commit.
            [[ ! -e .git ]] || git --git-dir=.git rev-parse --quiet --verify HEAD
            getconf GNU_LIBC_VERSION 2> /dev/null || echo "no glibc"
            echo "${RUSTFLAGS-}"
        } | sha256sum
    ) || return
    echo "${RUNNER_TOOL_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}}/ackmark/ackmark-$(uname -m)-${digest:0:32}"
}

# Puts the program at WORK/bin/ackmark.
reuse_or_build() {
    local kept
    kept=$(kept_program)
    if [[ ! -e $kept ]]; then
        build_and_keep "$kept"
    elif install -D "$kept" "$WORK/bin/ackmark" && "$WORK/bin/ackmark" --version &> /dev/null; then
        echo "ackmark: reusing $kept"
        # Another user's file cannot be touched. At worst it is then deleted and built again.
        touch "$kept" 2> /dev/null || true
    else
        echo "::warning::$kept does not run, so ackmark is built again"
        rm -f "$WORK/bin/ackmark"
        build_and_keep "$kept"
    fi
}

build_and_keep() {
    local kept=$1 rust advice
    rust=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' "$GITHUB_ACTION_PATH/Cargo.toml")
    advice="install Rust $rust or later (https://rustup.rs) and a C compiler,"
    advice+=" or set 'program' to an ackmark executable or the archive of 'make dist'"
    type -P cargo > /dev/null || refuse "cargo is not on the PATH, so ackmark cannot be built: $advice"
    echo "ackmark: building, which takes about 20 minutes on two CPUs; later jobs reuse the program"
    # Outside the checkout, whose toolchain file may name an older Rust.
    (cd "$WORK" && cargo install --locked --path "$GITHUB_ACTION_PATH" --root "$WORK") || {
        local status=$?
        echo "ackmark: the build failed; if a tool is missing or too old, $advice" >&2
        exit "$status"
    }
    # The rename keeps a concurrent job from finding half a program.
    local partial=$kept.${WORK##*.}
    if install -D "$WORK/bin/ackmark" "$partial" && mv -f "$partial" "$kept"; then
        echo "built=true" >> "$GITHUB_OUTPUT"
        find "${kept%/*}" -maxdepth 1 -type f -name 'ackmark-*' -mtime "+$KEPT_DAYS" -delete || true
    else
        echo "::warning::cannot write $kept, so the next job builds ackmark again"
    fi
}
