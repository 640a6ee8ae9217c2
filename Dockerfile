# Ringfort's images. docs/guide/install.md describes them.
#
#   docker build -t ringfort .                                         from source
#   docker build -t ringfort --build-context binary=FOLDER .           from the FOLDER with a release's `ringfort`
#   docker build -t ringfort:minimal --target minimal .                without a shell, and never root

FROM --platform=$BUILDPLATFORM node:26-bookworm-slim AS console
WORKDIR /source/admin/console
COPY admin/console/package.json admin/console/package-lock.json ./
RUN npm ci --include=dev --ignore-scripts --no-audit --no-fund
COPY admin/openapi.json /source/admin/
COPY admin/console/ ./
RUN NODE_ENV=production npm run build

FROM python:3.15-slim-bookworm AS python

FROM rust:1.100.1-bookworm AS build
COPY --from=python /usr/local/ /usr/local/
WORKDIR /source
COPY . .
COPY --from=console /source/admin/console/dist admin/console/dist
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/source/target \
    arch=$(dpkg --print-architecture) && cp "$(deploy/packages/build-static.sh "$arch")" /ringfort && \
    glibc=$(deploy/packages/glibc-source.sh "$arch") && python3 deploy/packages/notices.py --glibc "$glibc" >/NOTICES

FROM scratch AS binary
COPY --from=build /ringfort /NOTICES /

FROM alpine:3.22 AS base

FROM base AS minimal-files
COPY deploy/packages/image-files.sh /
RUN install -D -m 644 /etc/ssl/certs/ca-certificates.crt /files/etc/ssl/certs/ca-certificates.crt && sh /image-files.sh minimal /files

FROM scratch AS minimal
COPY --from=minimal-files /files/ /
COPY --from=binary --chmod=755 /ringfort /usr/bin/ringfort
# A pattern, because a folder may have only the binary.
COPY --from=binary /NOTICE[S] /usr/share/doc/ringfort/
LABEL org.opencontainers.image.title="Ringfort" org.opencontainers.image.licenses="Apache-2.0 AND LGPL-2.1-or-later"
ENV PATH=/usr/bin RINGFORT_DATA=/data MC_CONFIG_DIR=/tmp/.mc
USER 10001:10001
WORKDIR /data
VOLUME /data
EXPOSE 9000 9001
HEALTHCHECK --interval=30s --timeout=10s CMD ["/usr/bin/ringfort", "ready", "--or-progress"]
ENTRYPOINT ["/usr/bin/ringfort"]
CMD ["server", "--listen", ":9000", "--admin-listen", ":9001"]

FROM base AS standard
COPY --from=binary --chmod=755 /ringfort /usr/bin/ringfort
COPY --from=binary /NOTICE[S] /usr/share/doc/ringfort/
RUN --mount=source=deploy/packages/image-files.sh,target=/image-files.sh sh /image-files.sh standard /
LABEL org.opencontainers.image.title="Ringfort" org.opencontainers.image.licenses="Apache-2.0 AND LGPL-2.1-or-later AND GPL-2.0-only"
# The binary starts as root, takes over its empty volumes, and goes on as this user.
ENV RINGFORT_DATA=/data RINGFORT_RUN_AS=10001:10001 MC_CONFIG_DIR=/tmp/.mc
WORKDIR /data
VOLUME /data
EXPOSE 9000 9001
HEALTHCHECK --interval=30s --timeout=10s CMD ["/usr/bin/ringfort", "ready", "--or-progress"]
ENTRYPOINT ["/usr/bin/ringfort"]
CMD ["server", "--listen", ":9000", "--admin-listen", ":9001"]
