# shellcheck shell=bash
# Joins the files that `ackmark trend` wrote for several workloads into one file of the same format.

# join_files FILE...: prints the joined files, whose format is given by their extension.
join_files() {
    if (($# == 1)); then
        cat "$1"
        return
    fi
    case $1 in
    *.csv) awk 'NR == 1 || FNR > 1' "$@" ;;
    *.json) join_json "$@" ;;
    *.prom) join_prometheus "$@" ;;
    *.html) join_pages "$@" ;;
    esac
}

# Joins arrays, or objects with different keys. A file has its outer brackets on its first and last
# line, or is `[]` or `{}` if it has no metric.
join_json() {
    local opening file members separator=""
    opening=$(head -c 1 "$1")
    printf '%s' "$opening"
    for file; do
        members=$(sed '1d; $d' "$file")
        [[ $members ]] || continue
        printf '%s\n%s' "$separator" "$members"
        separator=,
    done
    if [[ $opening == "[" ]]; then printf '\n]\n'; else printf '\n}\n'; fi
}

# Prometheus requires all samples of a metric in one group, below one HELP and one TYPE line.
join_prometheus() {
    awk '
        /^# HELP / {
            metric = $3
            if (!(metric in lines)) order[++count] = metric
        }
        /^#/ && seen[$0]++ { next }
        { lines[metric] = lines[metric] $0 "\n" }
        END { for (i = 1; i <= count; i++) printf "%s", lines[order[i]] }
    ' "$@"
}

# Puts the pages' contents below each other. Anchors get the page's number, so that they stay unique.
join_pages() {
    local file number=0
    sed "s|^<title>.*|<title>$# workloads over time</title>|; /^<main /q" "$1"
    for file; do
        number=$((number + 1))
        sed -E "1,/^<main /d; /^<\/main>/,\$d; s/( id=\"| href=\"#)([^\"]*)\"/\1\2-$number\"/g" "$file"
    done
    sed -n '/^<\/main>/,$p' "$1"
}
