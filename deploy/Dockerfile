# syntax=docker/dockerfile:1
# An image with a static binary and CA certificates, and nothing else. Build it from the root of the repository:
#
#   docker build -f deploy/Dockerfile -t campanile .
#
# With `--target trial`, the image also has a shell, and starts a single node with a worker.
#
# This needs no Rust on the machine, but a registry for the first two stages. build-image.sh needs Rust, but no registry.
FROM node:22-bookworm-slim AS dashboard
WORKDIR /campanile
COPY node/ui node/ui
COPY node/tests/openapi.json node/tests/
RUN cd node/ui && npm ci && npm run build

FROM rust:1.95-bookworm AS build
WORKDIR /campanile
COPY . .
COPY --from=dashboard /campanile/node/ui/dist node/ui/dist
COPY --from=dashboard /campanile/node/ui/node_modules node/ui/node_modules
# `touch` tells make that the dashboard is current.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/campanile/target \
    touch node/ui/dist/index.html \
    && install -D -m 0755 "$(deploy/build-static.sh)" /image/campanile \
    && deploy/build-licenses.py /image/usr/share/doc/campanile \
    && install -d -m 0700 -o 65532 -g 65532 /image/var/lib/campanile /image/etc/campanile \
    && install -D -m 0644 /etc/ssl/certs/ca-certificates.crt /image/etc/ssl/certs/ca-certificates.crt

FROM build AS trial-files
RUN apt-get update && deploy/build-trial-files.sh /trial

# The CA certificates are for https webhooks. The directories are mount points.
FROM scratch AS base
COPY --from=build /image/ /

# One node with a worker and a shell, for trials.
FROM base AS trial
COPY --from=trial-files /trial/ /
USER 65532:65532
EXPOSE 7700
VOLUME /var/lib/campanile
# Commands start here, and not in the data directory, which has the admin token.
WORKDIR /tmp
# The node creates the token. With it, the health check and `docker exec NAME campanile …` work.
ENV PATH=/usr/local/bin:/usr/bin:/bin \
    HOME=/tmp \
    CAMPANILE_ENDPOINT=http://127.0.0.1:7700 \
    CAMPANILE_TOKEN_FILE=/var/lib/campanile/admin.token
HEALTHCHECK --interval=5s --timeout=5s --start-period=30s CMD ["/campanile", "health"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["/campanile"]
CMD ["serve", "--dev", "--worker", "--listen", "0.0.0.0:7700", "--data-dir", "/var/lib/campanile"]

# The production image. It is the last stage, and so the default.
FROM base
USER 65532:65532
EXPOSE 7700 7701
VOLUME /var/lib/campanile
# The files of `campanile init` belong to /etc/campanile. With them, the health check and `docker exec NODE /campanile …` work.
ENV CAMPANILE_ENDPOINT=https://localhost:7700 \
    CAMPANILE_CA_FILE=/etc/campanile/ca.pem \
    CAMPANILE_TOKEN_FILE=/etc/campanile/admin.token
HEALTHCHECK --interval=5s --timeout=5s --start-period=30s CMD ["/campanile", "health"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["/campanile"]
CMD ["serve", "--config", "/etc/campanile/campanile.toml"]
