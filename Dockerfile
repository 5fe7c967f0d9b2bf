# `make image` builds this; docs/guides/run-in-a-container.md says how to run it.
# The base needs `sh` and a glibc no older than the program's, and apt unless it has both packages.
ARG BASE_IMAGE=debian:trixie-slim
FROM ${BASE_IMAGE}
USER root

# The certificates verify a managed cluster, and openssl opens encrypted PEM keys.
RUN if ! command -v openssl || ! test -s /etc/ssl/certs/ca-certificates.crt; then \
        apt-get update && \
        apt-get install --yes --no-install-recommends ca-certificates openssl && \
        apt-get clean && \
        rm -rf /var/lib/apt/lists/*; \
    fi

ARG PROGRAM=target/release/ackmark
COPY ${PROGRAM} /usr/local/bin/ackmark
# This fails the build if the base's glibc is too old.
RUN ackmark --version

# Commands name the program themselves, and docs/deploy/kubernetes.yaml starts its nodes with `sh`.
ENTRYPOINT []
CMD ["sh"]
