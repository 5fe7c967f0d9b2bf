#!/usr/bin/env bash
# Runs ruff, mypy and shellcheck on every script that .ci/lint-exempt.txt does not list.
set -euo pipefail
cd "$(dirname "$0")/.."

python=()
shell=()
while IFS= read -r file; do
    [[ -f $file && ! -L $file ]] || continue
    case $file:$(head -c 64 "$file" | tr -d '\0' | sed -n 1p) in
    *.py:* | *:'#!'*python*) python+=("$file") ;;
    *.sh:* | *:'#!'*sh) shell+=("$file") ;;
    esac
done < <(git ls-files --cached --others --exclude-standard ':!*.rs' | grep -Fxv -f .ci/lint-exempt.txt)
if ((${#python[@]} == 0 || ${#shell[@]} == 0)); then
    echo "found no scripts: run this in a git checkout" >&2
    exit 1
fi

status=0
# By default ruff would take the Rust folders under src/ for Python packages.
ruff check --no-cache --config 'src = ["."]' "${python[@]}" || status=1
# One run per directory, as scripts import their siblings. Only the listed sources are judged:
# neither exempt imports nor third-party packages, which need not be installed.
while IFS= read -r directory; do
    sources=()
    for file in "${python[@]}"; do
        if [[ $(dirname "$file") == "$directory" ]]; then sources+=("$file"); fi
    done
    mypy --strict --follow-imports=silent --ignore-missing-imports --no-site-packages \
        --scripts-are-modules --cache-dir=target/mypy "${sources[@]}" || status=1
done < <(dirname "${python[@]}" | sort -u)
shellcheck "${shell[@]}" || status=1
exit "$status"
