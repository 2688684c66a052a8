# latchd and latchctl on Debian. `docker compose up --build` builds it. Both are static, so other images can copy them.

FROM swift:6.3-bookworm AS build
RUN apt-get update -qq \
    && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
        libnghttp2-dev libsqlite3-dev libssl-dev zlib1g-dev pkg-config python3 \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /build
# Dependencies come first: they seldom change, so Docker reuses their layer.
COPY Package.swift Package.resolved* ./
RUN swift package resolve
COPY Sources ./Sources
COPY Tests ./Tests
RUN swift build -c release --static-swift-stdlib --product latchd \
    && swift build -c release --static-swift-stdlib --product latchctl
COPY Packaging ./Packaging
COPY Docs/Reference/Builds.md ./Docs/Reference/
RUN Packaging/build-static .build/release /out

FROM debian:bookworm-slim
# The Helm chart calls the API server with curl.
RUN apt-get update -qq \
    && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends curl \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 7301 latchd \
    && useradd --uid 7301 --gid latchd --no-create-home --home-dir /var/lib/latchd --shell /usr/sbin/nologin latchd \
    && install -d -m 0700 -o latchd -g latchd /var/lib/latchd /certificates /certificates/ca
COPY --from=build /out/ /usr/local/
COPY Config/docker /etc/latchd
# A number, so that Kubernetes can check that it is not root.
USER 7301:7301
VOLUME /var/lib/latchd
# Peers, clients, and the status page with metrics.
EXPOSE 7301 7401 7501
# SIGTERM hands leadership over and exits within five seconds.
STOPSIGNAL SIGTERM
# Healthy means that a majority follows a leader. If the client port is not 7401, write your own
# health check.
HEALTHCHECK --interval=5s --timeout=5s --start-period=15s --retries=3 \
    CMD ["/usr/local/bin/latchctl", "status", "--endpoints", "127.0.0.1:7401", "--timeout", "2s"]
ENTRYPOINT ["/usr/local/bin/latchd"]
CMD ["--help"]
