#!/usr/bin/env bash
# Holds the manifests in docs/deploy against the schemas that Kubernetes publishes, as the Python package
# kubernetes-validate brings them. Without the package registry it says that it was skipped.
set -euo pipefail
cd "$(dirname "$0")/.."

place=target/deploy-check
if ! { python3 -m venv "$place" && "$place/bin/pip" install --disable-pip-version-check --quiet \
    kubernetes-validate==1.37.0; }; then
    echo "!!! SKIPPED: docs/deploy was not held against Kubernetes' schemas !!!" >&2
    exit 0
fi
"$place/bin/kubernetes-validate" --strict docs/deploy/*.yaml
