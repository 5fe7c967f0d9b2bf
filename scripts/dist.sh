#!/usr/bin/env bash
# Packs the release build as target/dist/ackmark-VERSION-ARCH-linux.tar.gz; run by `make dist`.
# From the environment: CARGO, CARGO_TARGET_DIR, STATIC=1 (link glibc statically in any case)
# or STATIC=never (fail if the program needs a newer glibc than RHEL 9 has).
set -euo pipefail
cd "$(dirname "$0")/.."

# RHEL 9's.
glibc_max=2.34
read -ra cargo <<<"${CARGO:-cargo}"
target=${CARGO_TARGET_DIR:-target}
program=$target/release/ackmark

glibc=$(readelf --version-info "$program" | sed -n 's/.*GLIBC_\([0-9][0-9.]*\).*/\1/p' | sort -V | tail -1)
static=${STATIC:-}
if [[ -z $glibc ]] || ! printf '%s\n' "$glibc" "$glibc_max" | sort -V --check=quiet; then
    echo "the program needs glibc ${glibc:-linked statically}, and RHEL 9 has $glibc_max" >&2
    [[ $static != never ]] || exit 1
    static=1
fi
if [[ -n $static && $static != never ]]; then
    echo "warning: linking glibc statically; the program may crash when it resolves a host name" \
        "on another distribution. Build on Debian 12 for an archive to hand out." >&2
    "${cargo[@]}" rustc --release --bin ackmark -- -C target-feature=+crt-static
    glibc=
fi

read -r _ version _ < <("$program" --version)
name=ackmark-$version-$(uname -m)-linux
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
root=$stage/$name
umask 022

install -D --strip "$program" "$root/bin/ackmark"
install --mode=644 LICENSE README.md CHANGELOG.md "$root"
mkdir -p "$root"/share/{man/man1,bash-completion/completions,zsh/site-functions,fish/vendor_completions.d}
"$program" man --out "$root/share/man/man1"
"$program" completions bash >"$root/share/bash-completion/completions/ackmark"
"$program" completions zsh >"$root/share/zsh/site-functions/_ackmark"
"$program" completions fish >"$root/share/fish/vendor_completions.d/ackmark.fish"

mkdir -p "$target/dist"
tar -czf "$target/dist/$name.tar.gz" --sort=name --owner=0 --group=0 --numeric-owner -C "$stage" "$name"
(cd "$target/dist" && sha256sum "$name.tar.gz" >"$name.tar.gz.sha256")
echo "$target/dist/$name.tar.gz: $("$root/bin/ackmark" --version), needs glibc: ${glibc:-none}"
